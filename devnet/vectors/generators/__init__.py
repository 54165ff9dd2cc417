"""Generators of valid and invalid test vectors, one module for each part of the protocol.

Each module makes drafts (vectors without ids), which `draft.py` assembles into files.
"""
