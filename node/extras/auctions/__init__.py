"""Lets users buy and sell arbitrary goods by auction.

The code calls these "general auctions", as opposed to the auction that each task has. `service.py`
turns API requests into operations for the committee. In the background, `bidder.py` bids and
reveals the sealed bids stored in `bid_book.py`, `solver.py` searches for the best winners among
bids for bundles of goods, and `collector.py` downloads delivered files.
"""
