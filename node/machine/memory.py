"""Measures this process's memory, and returns freed memory to the system."""

import ctypes
import math
import os
import re
import resource
import sys
from contextlib import suppress
from pathlib import Path

import trio

from econode.machine.machine_size import read_headroom_bytes

RELEASE_EVERY_S = 60.0
_M_ARENA_MAX = -8
"""A parameter of glibc's mallopt(3)."""


def read_rss_bytes(pid: int | str = "self") -> int:
    """The resident memory of a process in bytes, from /proc/PID/statm. Raises OSError.

    On a system without /proc, this process's peak memory is returned instead.
    """
    if pid == "self" and not os.path.exists("/proc/self"):
        peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
        return peak if sys.platform == "darwin" else peak * 1024  # KiB except on macOS
    resident_pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return resident_pages * os.sysconf("SC_PAGE_SIZE")


def read_available_bytes() -> float:
    """The memory that programs can still take without swapping; infinite where it is not known."""
    with suppress(OSError):
        if match := re.search(r"MemAvailable:\s*(\d+)", Path("/proc/meminfo").read_text()):
            return min(int(match[1]) << 10, read_headroom_bytes())
    return math.inf


def share_one_heap() -> None:
    """Make glibc use one heap for all threads. Call this before threads start.

    Otherwise each thread gets its own heap, and `keep_releasing` cannot release the free space at
    its end, which can be twice the size of the largest buffer that the process has freed.
    """
    libc = ctypes.CDLL(None)
    if hasattr(libc, "gnu_get_libc_version"):
        libc.mallopt(_M_ARENA_MAX, 1)


async def keep_releasing() -> None:
    """Return freed memory to the system periodically, until cancelled.

    glibc keeps freed memory that lies below a live allocation, so a node would never shrink. Other
    C libraries lack `malloc_trim`, and nothing is done there.
    """
    trim = getattr(ctypes.CDLL(None), "malloc_trim", None)
    while trim is not None:
        await trio.sleep(RELEASE_EVERY_S)
        trim(ctypes.c_size_t(0))
