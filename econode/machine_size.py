"""The cores and the memory that this process may use, within its container's quota."""

import math
import os
from collections.abc import Iterator
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
MEMBERSHIP = Path("/proc/self/cgroup")


def count_cores() -> int:
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    quotas = [math.ceil(each[0] / each[1]) for each in _read_all("cpu.max") if len(each) == 2]
    return max(1, min([cores or 1, *quotas]))


def read_memory_bytes() -> int:
    whole = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    return min([whole, *(each[0] for each in _read_all("memory.max") if each)])


def _read_all(name: str) -> Iterator[list[int]]:
    """The numbers in a file of this process's control group (version 2) and of those above it.
    A file that says "max" sets no quota."""
    try:
        lines = MEMBERSHIP.read_text().splitlines()
    except OSError:
        return
    own = Path(next((line[3:] for line in lines if line.startswith("0::")), "/").lstrip("/"))
    for group in (own, *own.parents):
        try:
            yield [int(word) for word in (CGROUPS / group / name).read_text().split()]
        except (OSError, ValueError):
            continue
