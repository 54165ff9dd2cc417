"""Benchmarks of direct calls, shared models and shared memory."""
