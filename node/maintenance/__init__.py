"""Tools to back up, restore, prune and diagnose a node's data directory (its home)."""
