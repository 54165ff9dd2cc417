"""Turns a job's inputs into tasks, and follows the tasks to their results.

A job is all tasks of one `map`, submission, graph or Executor. `feeder.py` uploads inputs and opens
tasks with `POST /v1/tasks`. `scheduler.py` decides how many tasks to open, and how many inputs
share one task (a pack); the node uses it for graphs too. `follower.py` reads the committees' logs
until tasks end. Inputs that got no result go back to the feeder.

`driver.py` runs these parts in one loop for `map` and `task submit`; an Executor has its own loop
in `econode/functions/remote/tasks.py`. `record.py` keeps the job's name, budget and earlier tasks
in the node.
"""
