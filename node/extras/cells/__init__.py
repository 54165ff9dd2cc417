"""Cells: small named values that a committee replicates, with compare-and-swap.

`service.py` reads cells from the committee's state, and writes them by submitting operations. The
commands build locks, elections, barriers and counters on them.
"""
