"""Scenarios (stories) of ledger operations, whose batches become test vectors and traces.

Each scenario runs in a `VectorVillage` (`village.py`), a small committee with real keys and rules.
"""
