"""Offers `native`, the capability that runs buyers' Python functions, for other minor versions of
Python than the one that runs the node.

`service` finds or downloads each interpreter, tests its sandbox, and adds an offer for it.
"""
