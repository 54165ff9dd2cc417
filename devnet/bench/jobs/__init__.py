"""Real jobs on real nodes, founded as the guide says and run with defaults alone."""
