"""Runs the node's capabilities (the functions that it sells) in processes with limits.

`executor` takes a capability and an input, waits for a free worker and for resources (`admission`),
and hands the call to the runner for that kind of program (`runners/`). `guests` keeps buyers' runs
out of the owner's way. `health` and `pace` tell the seller which capabilities work, and how loaded
they are.
"""
