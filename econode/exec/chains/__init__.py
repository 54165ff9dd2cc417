"""Starts a job from the files that another has left: `--after`."""
