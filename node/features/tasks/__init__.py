"""Auctioned tasks, which a committee awards, checks and settles one by one.

A buyer submits them by `tasks`, and a seller announces its capabilities by `offers`. `jobs` keeps
the record and the budget of any larger piece of work, commands included. The others supply large
`files`, `forecasts`, `wishes` for missing sellers, and the `history` of past tasks.

These features may import the group `joining`.
"""
