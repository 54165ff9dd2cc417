"""Runs a program's own functions on the network and on its own machine: see `executor.py`."""
