"""Wishes: a buyer's public requests for a capability that has too few sellers.

`wisher.py` publishes this node's wishes in its own signed log, and `board.py` reads those of all
peers. `on_demand.py` starts offering a capability marked `on_demand` when a buyer wishes for it,
and stops once it is idle.
"""
