"""Shared documents: counters, sets, maps and texts that the members of a space change together.

A space is a shared memory that each of its members holds whole. `service.py` turns an edit into an
operation, which the space stores and replicates. To read a document, it merges the operations that
`changes.py` loads from the store.
"""
