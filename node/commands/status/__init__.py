"""The commands that show the running node's state: `status`, `peers` and `dashboard`.

`network.py` declares the commands, and the other modules format parts of their output.
"""
