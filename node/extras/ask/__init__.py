"""Lets a user submit a task without choosing its settings.

`service.py` collects the current offers and prices, picks the budget and the way to verify the
result from a table of rules, and then submits an ordinary task.
"""
