"""A capability for benchmarks that sleeps and then returns its input, using no CPU."""

import time


def wait(data: bytes) -> bytes:
    """Return the input after sleeping for as many seconds as its first word says."""
    time.sleep(float(data.split()[0]))
    return data
