"""Shared memory: the notes, rosters, logs and messages of spaces."""
