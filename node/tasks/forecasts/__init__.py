"""Forecasts of time, cost, risk and demand, and this node's records of sellers' honesty.

`service.py` builds a history of tasks from the committee's log, and `jobs.py` uses it to forecast a
planned job. Separately, `outvoted.py` and `seller_records.py` record which sellers failed or passed
this node's checks. Those records decide which sellers are avoided, and how often the others are
checked.
"""
