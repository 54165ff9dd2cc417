"""Maintenance of a home: backup, restore, pruning, diagnosis."""
