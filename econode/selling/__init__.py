"""Runs a seller's function for its node. Needs only the standard library.

    node -> serving (HTTP) or call_line -> a thread or workers -> calling -> the function

`calling` decides whether a failure is the input's fault or the machine's. `runs` carries progress
and standard error back, and `rlimits` bounds the processes.
"""
