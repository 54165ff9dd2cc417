"""Pooled machines: running a buyer's commands and Python functions at a partner.

`exec` is the main job. It buys and sells whole commands, and `runs` is the seller's stored queue
of them. `functions` and `pythons` serve the Executor. `sharing` holds the owner's limits on work
for others, and `partners` and `overview` show the pool to the owner.

These features may import the groups `joining`, `tasks`, `calls` and `models`.
"""
