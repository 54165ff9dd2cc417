"""Benchmarks of connections, of idle traffic, and of moving large data."""
