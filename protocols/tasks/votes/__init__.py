"""Voted tasks: several sellers answer questions that have no provable answer, and the majority
counts.

`answers` encodes a seller's answers, `sealing` hides them until all have committed, `fold` tallies
them, and `verify` repeats a recorded tally.
"""
