"""Benchmarks of committees, of their ledger, and of reading it."""
