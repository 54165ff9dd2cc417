"""Decides where and when work runs, and which results are checked. It has no clock, thread or I/O.

A driver passes each event (`events.py`) and the time to `FunctionScheduler.handle`, and carries out
the actions that come back (`actions.py`). The Executor is one driver, and `devnet/sim/pool`
another.

An item is one piece of work, and a workload is a set of like items (`model.py`). An item runs on
this machine (`home.py`), or at a seller: directly in a pack, or in an auctioned task
(`sending.py`). `roster.py` keeps the sellers' status. `sampling.py` and `checking.py` decide which
results are run again before they are used. `idleness.py` explains why sellers had nothing to do.
"""
