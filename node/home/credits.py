"""The credits of a new network, where its founders name none."""

FOUNDER_FREE = 2_500_000
"""Buys 100,000 tasks at the default price, with their checks and fees."""
FOUNDER_BOND = 250_000
INVITED_PART = 100
INVITED_MAX = FOUNDER_FREE // INVITED_PART
"""Beside the bond of an agent, a newcomer gets this part of what the first founder began with, and
at most this much."""
