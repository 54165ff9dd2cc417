"""Describes a buyer's environment for a command. `node.environments` rebuilds it."""
