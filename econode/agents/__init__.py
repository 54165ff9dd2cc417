"""Runs a function that a seller offers, on behalf of its node.

The node sends inputs over loopback HTTP (`serving.py`), or over one lasting connection
(`call_line.py`). The function runs in a thread, or in a pool of processes (`workers.py`,
`worker.py`). `functions.py` calls it, by its types (`contract.py`), and on a loop if it is async
(`loops.py`). `calling.py` decides whether a failure is the input's fault or the machine's.
`runs.py` carries progress and standard error back, and `rlimits.py` limits the
processes. `pricing.py` serves the seller's price function.
"""
