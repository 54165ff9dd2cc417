"""Application data: key-value pairs that each node publishes in its own signed log.

`service.py` appends a value to this node's log, which is replicated to peers. Reads and watches use
the local copies of the peers' logs.
"""
