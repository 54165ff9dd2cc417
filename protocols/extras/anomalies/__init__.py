"""Finds anomalies in a committee's log, each with the numbers behind it. Pure functions.

`watch` folds the log into statistics, and tests them with `rates` and `robust`.
"""
