"""Whole ledgers and parts of them as proof: verify, prove, export, import, prune.

ledger -> prove -> light_files; ledger -> exports -> a file -> loading -> verify -> imports
"""
