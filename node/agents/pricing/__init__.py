"""Prices that the owner's code sets: a program's price function, or a strategy in config.toml.

That code never runs in the node's process. `sources` reaches it, in its program or in a worker
process (`strategy_worker`). Each such capability has a `pricer`, which asks in time and remembers
sales and failures. `bids` prices tasks for the agent, and `quoting` keeps the price of calls fresh.
"""
