"""Benchmarks of a shared machine: `econode exec`, and the cost to its owner."""
