"""Finds how many cores and how much memory this process may use, given any cgroup quotas, such as
those of a container."""

import math
import os
from collections.abc import Iterator
from contextlib import suppress
from itertools import product
from pathlib import Path

CGROUPS = Path("/sys/fs/cgroup")
MEMBERSHIP = Path("/proc/self/cgroup")
KERNEL_COUNTERS = Path("/proc/vmstat")
NODE_BYTES = 192 << 20
"""The memory of a selling node itself, with some room to grow."""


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
    limits = [
        *_read_cgroup_limits("", "memory.max"),
        *_read_cgroup_limits("memory", "memory.limit_in_bytes"),
    ]
    return min([_read_physical_bytes(), *(numbers[0] for numbers in limits)])


def read_shareable_bytes() -> int:
    """The memory for others' work. Under a cgroup's limit the node's own counts against it, too."""
    whole = read_memory_bytes()
    return whole if whole == _read_physical_bytes() else max(whole - NODE_BYTES, whole // 4)


def read_headroom_bytes() -> float:
    """The memory that the cgroups still allow; infinite without a limit."""
    rooms = [math.inf]
    for controller, limit_name, usage_name, prefix in (
        ("", "memory.max", "memory.current", ""),
        ("memory", "memory.limit_in_bytes", "memory.usage_in_bytes", "total_"),
    ):
        for group in _list_groups(controller):
            with suppress(OSError, ValueError):  # no such cgroup, or no limit
                limit, usage = (int((group / x).read_text()) for x in (limit_name, usage_name))
                sizes = _read_counters(group / "memory.stat")
                # The kernel drops cached files before it kills.
                cached = sum(sizes.get(f"{prefix}{x}_file", 0) for x in ("active", "inactive"))
                rooms.append(limit - usage + cached)
    return min(rooms)


def count_memory_kills() -> int:
    """How often the kernel has killed for lack of memory, in the nearest cgroup that counts it."""
    files = [
        *(group / "memory.oom_control" for group in _list_groups("memory")),
        *(group / "memory.events" for group in _list_groups("")),
        KERNEL_COUNTERS,
    ]
    for file in files:
        with suppress(OSError, ValueError, KeyError):
            return _read_counters(file)["oom_kill"]
    return 0


def _read_physical_bytes() -> int:
    return os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")


def _read_counters(file: Path) -> dict[str, int]:
    return {name: int(value) for name, value in map(str.split, file.read_text().splitlines())}


def _read_cgroup_limits(controller: str, *names: str) -> Iterator[list[int]]:
    """Yield the numbers in the files `names`, for each of the cgroups that has a quota."""
    for group in _list_groups(controller):
        try:
            numbers = [int(word) for name in names for word in (group / name).read_text().split()]
        except (OSError, ValueError):  # no such cgroup, or no quota: v2 then has "max"
            continue
        if numbers and min(numbers) > 0:
            yield numbers


def _list_groups(controller: str) -> list[Path]:
    """The possible folders of this process's cgroup, and then of its ancestors.

    cgroup v1 has a tree for each `controller`; the single tree of v2 has the empty name.
    """
    try:
        lines = [line.split(":", 2) for line in os.fsdecode(MEMBERSHIP.read_bytes()).splitlines()]
    except OSError:
        return []
    rows = (line for line in lines if len(line) == 3)
    memberships = (
        (controllers, path) for _, controllers, path in rows if controller in controllers.split(",")
    )
    controllers, path = next(memberships, (controller, "/"))
    own_group = Path(path.lstrip("/"))
    # Also try the parent paths: a container may see its own cgroup as the root of the tree,
    # although `path` is the cgroup's path on the host.
    pairs = product((own_group, *own_group.parents), {controller, controllers})
    return [CGROUPS / tree / group for group, tree in pairs]
