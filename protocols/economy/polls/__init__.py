"""Polls: `model` is their state and their count, `rules` what a committee executes."""
