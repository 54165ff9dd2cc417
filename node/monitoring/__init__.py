"""Shows a node to its owner: metrics, alarms, traces, and evidence of other nodes cheating.

`partners/` lists the other owners' nodes, and `overview/` this node's credits and sales.
"""
