"""Partners: the other owners' nodes in the network.

`service` lists them with their offers. `pool` adds their machines' sizes and `loads`.
`arrivals` logs who comes and goes. `usage` counts the paid tasks and calls with each of them.
`standings` explains their reputation, from `gossip`, and `score_history` keeps its past. `awards`
records which of them won this node's work, and `prices` lists what they ask. `avoiding` keeps
sweeps under way from those that the owner avoids.
"""
