"""Stage 4: orders the command, and passes on its input and output until it has an `Outcome`."""
