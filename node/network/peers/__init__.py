"""Finds peers without the help of a committee, so that a node stays connected when members move or
are offline.

`publisher` signs this node's address record, and `exchange` passes such records between peers.
`files` keeps them across restarts. `finder` chooses the nodes to connect to, and `dialler` dials
them at a limited rate. `presence` tells who is running, `relays` chooses standalone relays, and
`newcomers` dials those who have replied to an invitation.
"""
