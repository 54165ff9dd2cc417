"""Partners: the other owners' nodes in the network.

`service` lists them with their offers. `pool` adds their machines' sizes and `loads`. `usage` counts
the paid tasks and calls between this node and each of them.
"""

TIER = "core"
