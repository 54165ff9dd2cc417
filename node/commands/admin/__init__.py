"""The commands that set up, run and diagnose a node: `init`, `id`, `start`, `config`, `relay`,
`doctor` and `debug`. `shutdown.py` handles guests' commands for `down`.
"""
