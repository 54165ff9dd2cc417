"""Talks to the buyer's node, which buys runs from sellers: directly in packs, or as tasks."""
