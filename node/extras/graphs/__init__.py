"""Graphs: jobs of several tasks that depend on one another's results.

`service.py` checks and stores a submitted graph. `walker.py` then runs it in the background:
`opener.py` submits each task once its inputs are ready, and `results.py` collects the results,
which become the inputs of later steps. `run.py` holds a running graph's state, and `receipts.py`
proves the results.
"""
