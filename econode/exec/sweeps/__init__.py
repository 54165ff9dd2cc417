"""Runs one command for each of many inputs: `--each`.

`sweep` has the inputs and their files. `attended` follows the runs, and `detached` leaves them to
the node. `results` and `logs` serve a detached sweep later. `sampler` checks a sample of the runs.
"""
