"""The schemas of operations: the requests that accounts sign and committees order.

`operation` has the signed payload, the core kinds and the union of all kinds; the other modules
each add one feature's kinds. `protocols/ledger/dispatch.py` executes them.
"""
