"""Finds the files that state the CPU and memory limits of this process's control groups. Libraries
such as DuckDB read them at their start. The module needs only the standard library."""

from collections.abc import Iterator
from pathlib import PurePosixPath

_ROOT = PurePosixPath("/sys/fs/cgroup")
_LIMITS = {
    "": ("cpu.max", "memory.max", "memory.high"),  # version 2 has one tree for all controllers
    "cpu": ("cpu.cfs_quota_us", "cpu.cfs_period_us"),
    "memory": ("memory.limit_in_bytes", "memory.soft_limit_in_bytes"),
}
"""The limit files of each controller. Files that show a group's usage or processes are left out."""


def list_limit_files(memberships: str) -> Iterator[str]:
    """Yield the paths of the limit files, given the text of /proc/self/cgroup. Some may not exist.

    The files of parent groups are included: their limits apply too, and a container sees its own
    group at the top of the tree.
    """
    for line in memberships.splitlines():
        _, controllers, path = line.split(":", 2)
        group = PurePosixPath(path.lstrip("/"))
        for controller in _LIMITS.keys() & controllers.split(","):
            for folder in (group, *group.parents):
                for name in _LIMITS[controller]:
                    yield str(_ROOT / controller / folder / name)
