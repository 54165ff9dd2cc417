"""Whole ledgers and parts of them as proof: verify, prove, export, import, prune."""
