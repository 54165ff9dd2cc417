"""Describes a buyer's environment for a command. `node.exec.environments` rebuilds it."""
