"""Verifies, proves, exports, imports and prunes ledger files.

`verify` checks a whole ledger from the genesis. `prove` extracts a small proof of single facts,
which `light_files` and `proven` check without the ledger. `exports` writes logs to a file;
`loading` turns such a file into a temporary ledger, which `imports` verifies and merges. `prune`
deletes old rows.
"""
