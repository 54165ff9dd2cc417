"""Runs buyers' Python functions as native code: their environments, and their sandbox."""
