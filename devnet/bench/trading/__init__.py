"""Benchmarks of auctions and tasks."""
