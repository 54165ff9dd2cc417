"""From frames and own operations to executed batches: the driver of the cores.

account, or a peer's frame -> driver <-> the cores; driver -> vote_log, links, ledger, listeners
"""
