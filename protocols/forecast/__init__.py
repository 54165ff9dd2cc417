"""Forecasts from a committee's log. Nothing here is ordered, so nodes need not agree on it.

    facts --> history.py --> durations.py: how long a task takes
                         +-> demand.py: how much work comes

Each has several small forecasters, `net.py` among them, and uses the one that erred least lately.
`learner.py` turns forecasts into a seller's price, and `copies.py` into second copies of slow runs.
"""
