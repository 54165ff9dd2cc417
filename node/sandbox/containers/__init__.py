"""Runs a buyer's command in a bubblewrap container. See
docs/reference/sandboxes.md#the-container."""
