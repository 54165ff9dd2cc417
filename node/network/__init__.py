"""Reaches other nodes, and copies data between them outside consensus.

`links/` holds the connections and the gossip, and `replication/` copies logs, blobs and files over
them. `peers/` and `nearby/` find the addresses of peers, and `router/` opens a port.
"""
