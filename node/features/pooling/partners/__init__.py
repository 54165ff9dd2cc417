"""Partners: the other owners' nodes in the network.

`service` lists them with their offers. `pool` adds their machines' sizes and `loads`.
`arrivals` logs who comes and goes. `usage` counts the paid tasks and calls with each of them.
"""
