"""The commands about other nodes: `directory`, `reputation`, and the options of `peers`.

The command `peers` itself is declared in `command.py`.
"""
