"""A local network, and tools that test the program: benchmarks, simulators, long runs, test
vectors."""

from identity import legacy

legacy.install()
