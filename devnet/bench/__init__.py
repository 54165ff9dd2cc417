"""Benchmarks: `cli` calls a module's `measure_*`, which records its figures in a `report`."""
