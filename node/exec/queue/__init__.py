"""Stored runs: commands that wait in a seller's queue, and outlive both nodes' restarts.

A run (`hosted`) has one record (`records`, `store`) and one named state. It belongs to a `sale`,
which is one paid call of the feature `calls`. `selling` holds all sales of this machine. On the
buyer's side, `cover` keeps credits in escrow for them. The feature `exec` executes the runs.
"""
