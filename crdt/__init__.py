"""Signed, replicated logs, and the views that are computed from them. It does no I/O.

`log.py` defines a log: a hash-linked sequence of entries by one author. A committee's log holds
facts (`facts/`), the events of its ledger. `stake.py`, `reputation.py`, `tasks.py` and
`auctions.py` fold the facts into balances, scores and rows, and `document.py` shows views as a Yjs
document.

A peer's log holds items (`items.py`), such as its offer and its application data. Each node keeps
the peers' logs in a `replica.py`, which `antientropy.py` synchronises with other nodes.
`directory.py` folds the items.
"""
