"""Rebuilds a buyer's environment for a command. See docs/reference/environments.md."""
