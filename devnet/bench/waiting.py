"""A capability that takes time and no processor."""

import time


def wait(data: bytes) -> bytes:
    """Its input, after as many seconds as the first word says."""
    time.sleep(float(data.split()[0]))
    return data
