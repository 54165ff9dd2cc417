"""Shared memory: signed notes that several owners replicate, and that each searches locally.

The feature `memory` stores, exchanges and indexes the notes. `meaning` adds search by an embedding
model.

These features may import every group except `ledger` and `extras`.
"""
