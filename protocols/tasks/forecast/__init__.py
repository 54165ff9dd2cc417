"""Forecasts from a committee's log. They are local advice, so nodes need not agree on them.

`history.py` folds the log into forecasts of how long a task takes (`durations.py`) and how much
work will come (`demand.py`). Each has several small forecasters, `net.py` among them, and
`contest.py` picks the one with the least recent error. `learner.py` adapts a seller's price, and
`copies.py` decides on second copies of slow tasks.
"""
