"""Lets users browse past tasks and auctions, and the events that the log records about each.

The handlers pass requests to `service.py`, which reads pages from this node's ledger database.
"""
