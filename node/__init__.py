"""The node process: sockets, files, clocks and the user interface around the sans-I/O protocols.

A command (`commands/`) calls the local HTTP API (`client/`, `api/`), which calls a feature
(`feature_list.py`). Features submit operations to `pbft/`, which exchanges messages with peers
through `network/`. Executed batches are stored by `ledger/`, and wake the seller (`agents/`).

`main.py` runs one `Node`. The node has a `Place` (its log, consensus state and account) in each
committee that it follows.
"""
