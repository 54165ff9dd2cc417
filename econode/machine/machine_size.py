"""Finds how many cores and how much memory this process may use, given any cgroup quotas, such as
those of a container."""

import math
import os
from collections.abc import Iterator
from itertools import product
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
MEMBERSHIP = Path("/proc/self/cgroup")


def count_cores() -> int:
    cores = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count()
    limits = [
        *_read_cgroup_limits("", "cpu.max"),
        *_read_cgroup_limits("cpu", "cpu.cfs_quota_us", "cpu.cfs_period_us"),
    ]
    pairs = (numbers for numbers in limits if len(numbers) == 2)
    quotas = [math.ceil(quota_us / period_us) for quota_us, period_us in pairs]
    return max(1, min([cores or 1, *quotas]))


def read_memory_bytes() -> int:
    physical = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    limits = [
        *_read_cgroup_limits("", "memory.max"),
        *_read_cgroup_limits("memory", "memory.limit_in_bytes"),
    ]
    return min([physical, *(numbers[0] for numbers in limits)])


def _read_cgroup_limits(controller: str, *names: str) -> Iterator[list[int]]:
    """Read the cgroup files `names`, and yield the numbers in them, once for this process's cgroup
    and once for each of its ancestors. Cgroups without a quota are skipped.

    cgroup v1 has a tree for each `controller`; the single tree of v2 has the empty name.
    """
    try:
        lines = [line.split(":", 2) for line in os.fsdecode(MEMBERSHIP.read_bytes()).splitlines()]
    except OSError:
        return
    rows = (line for line in lines if len(line) == 3)
    memberships = (
        (controllers, path) for _, controllers, path in rows if controller in controllers.split(",")
    )
    controllers, path = next(memberships, (controller, "/"))
    own_group = Path(path.lstrip("/"))
    # Also try the parent paths: a container may see its own cgroup as the root of the tree,
    # although `path` is the cgroup's path on the host.
    for tree, group in product({controller, controllers}, (own_group, *own_group.parents)):
        try:
            texts = [(CGROUPS / tree / group / name).read_text() for name in names]
            numbers = [int(word) for text in texts for word in text.split()]
        except (OSError, ValueError):  # no such cgroup, or no quota: v2 then has "max"
            continue
        if numbers and min(numbers) > 0:
            yield numbers
