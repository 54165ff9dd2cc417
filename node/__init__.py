"""The node process: sockets, files, clocks and the user interface around the sans-I/O protocols.

A command (`commands/`) calls the local HTTP API (`client/`, `api/`), which calls a feature
(`features/`). Features submit operations to `consensus/`, which exchanges messages with peers
through `links/`. Executed batches are stored by `ledger/`, and wake the seller (`agents/`), which
runs tasks in `work/`.

`main.py` runs one `Node`. The node has a `Place` (its log, consensus state and account) in each
committee that it follows.
"""
