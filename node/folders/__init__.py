"""Carries a project's folder to a seller, and a command's changes back. All functions block.

The buyer uses `scanning`, `history` and `delivery`; the seller uses `chunk_store` and `checkout`.
`protocols.programs.manifest` explains chunks, keys and recipes.
"""
