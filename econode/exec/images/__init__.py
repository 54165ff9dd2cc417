"""Reads container images at the buyer, and flattens each into a tree that travels like a folder."""
