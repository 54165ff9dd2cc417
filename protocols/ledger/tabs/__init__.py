"""Tabs: payment channels, each a buyer's escrow for direct calls to one seller.

`rules` executes funding, claims and closing, and `store` holds the open tabs.
"""
