"""Runs an Executor's calls in a worker's process, alike in a sandbox and on the buyer's machine.

`job.Job` is the pickled function of `function_call`. For each call it installs the buyer's
`own_modules` and `settings`, unpickles the function anew, and gives it `seeds`. Its `output`, and
what it reads of its `surroundings`, go back as unchecked notes beside its value (`replies`).

Buyers' pickles name this package, so a change to its names or its results needs a new
`CAPABILITY_VERSION`. It needs only the standard library and cloudpickle.
"""
