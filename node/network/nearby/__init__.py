"""Finds nodes on the local network by multicast DNS.

`neighbours` announces this node's signed addresses and records those of known peers. `search` lists
the nearby nodes for a machine that has joined no network yet. Both send `packets` through the
multicast socket in `group`, on the private interfaces that `places` finds.
"""
