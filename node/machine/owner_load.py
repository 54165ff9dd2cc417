"""Measures how many cores the owner's programs use, and which ones."""

import math
import os
import time
from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

STAT = Path("/proc/stat")
_TICKS_PER_SECOND = os.sysconf("SC_CLK_TCK")
_IGNORED_CORES = 0.25
"""A load below this is a desktop's or a daemon's background noise."""


class CpuTimes(NamedTuple):
    """A snapshot of the processor time that has been used, in seconds."""

    clock_s: float
    normal_s: dict[int, float]
    """By core: the time of programs at normal priority, and of all system calls."""
    nice_s: dict[int, float]
    """By core: the time of programs at a lowered priority, without their system calls."""
    node_s: float
    guests_s: float
    """The time of the guests' runs, including their system calls."""


def read_cpu_times(guests_s: float) -> CpuTimes:
    """Raises OSError."""
    normal_s = {}
    nice_s = {}
    for line in STAT.read_text().splitlines()[1:]:
        if not line.startswith("cpu"):
            break
        name, user, nice, system, *_ = line.split()
        cpu = int(name.removeprefix("cpu"))
        normal_s[cpu] = (int(user) + int(system)) / _TICKS_PER_SECOND
        nice_s[cpu] = int(nice) / _TICKS_PER_SECOND
    return CpuTimes(time.monotonic(), normal_s, nice_s, time.process_time(), guests_s)


def list_owners_cpus(before: CpuTimes, after: CpuTimes, cpus: Collection[int]) -> list[int]:
    """Those of `cpus` that the owner's programs need, the busiest first.

    A program that shares its core with a guest shows only a part of its need. The load is rounded
    up, so the owner gains cores with each measurement until it has enough.
    """
    online = before.normal_s.keys() & after.normal_s.keys() & set(cpus)
    normal_s = {cpu: after.normal_s[cpu] - before.normal_s[cpu] for cpu in online}
    nice_s = sum(after.nice_s[cpu] - before.nice_s[cpu] for cpu in online)
    guests_system_s = max(0, after.guests_s - before.guests_s - nice_s)
    owner_s = sum(normal_s.values()) - guests_system_s - (after.node_s - before.node_s)
    load = owner_s / (after.clock_s - before.clock_s)
    needed = max(0, math.ceil(load - _IGNORED_CORES))
    return sorted(online, key=lambda cpu: -normal_s[cpu])[:needed]
