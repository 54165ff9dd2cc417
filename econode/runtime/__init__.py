"""Runs a buyer's Python function in a seller's sandbox, or on the buyer's machine as a check.

The buyer's `Executor` pickles the function as a `job.Job`, which `function_call.py` unpickles and
calls. For each call the job installs the buyer's source files (`own_modules.py`) and settings
(`settings.py`), unpickles the function again, and seeds its random numbers (`seeds.py`).

`replies.py` encodes the returned value, and adds notes: the call's prints (`output.py`), the files
and variables that it read (`surroundings.py`), and the files that it wrote (`working_folder.py`). A
checker, which is a second machine that runs the call again, does not compare the notes. The buyer's
local worker processes use these modules too (`econode/functions/local/own_worker.py`).

Buyers' pickles refer to this package by name, so a change to its names or its results needs a new
`CAPABILITY_VERSION`. The package needs only the standard library and cloudpickle.
"""
