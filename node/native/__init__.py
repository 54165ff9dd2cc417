"""Runs buyers' Python functions on a seller's machine as ordinary CPython code, in a sandbox.

`process` starts the sandbox and enforces its limits. Inside it, `child` confines itself by
`node.sandbox`, reads pickled arguments from one pipe, and writes results to another. `workspace`
moves files in and out, and `fitness` tests whether this machine can run the sandbox.
"""
