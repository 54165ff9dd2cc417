"""Tells whether any file of a listing has changed, by the sums of their stamps.

Each run must look at every file, and a system has some 100,000. So this module is also a script,
of which several share the work: `stamps.py PLAN SHARE SHARES` exits with 0 if nothing has changed.
It imports little, since the command waits for it.
"""

import marshal
import os
import sys

Plan = list[tuple[bytes, list[bytes], int]]
"""Folders, each with the names to look at and the sum of their stamps."""


def sum_stamp(status: os.stat_result) -> int:
    """A write moves a file's ctime, and so does a new or removed name that of its folder."""
    return status.st_ino + status.st_size + status.st_ctime_ns


def sum_stamps(folder: bytes, names: list[bytes]) -> int:
    """Missing files count as 0."""
    try:
        descriptor = os.open(folder, os.O_PATH)
    except OSError:
        return 0
    total = 0
    lstat = os.lstat
    for name in names:
        try:
            status = lstat(name, dir_fd=descriptor)
            total += status.st_ino + status.st_size + status.st_ctime_ns  # `sum_stamp`, inlined
        except OSError:
            continue
    os.close(descriptor)
    return total


def is_unchanged(plan_path: str, share: int = 0, shares: int = 1) -> bool:
    try:
        with open(plan_path, "rb") as file:
            plan: Plan = marshal.loads(file.read())
    except (OSError, EOFError, ValueError):
        return False
    return all(sum_stamps(folder, names) == total for folder, names, total in plan[share::shares])


if __name__ == "__main__":
    os._exit(not is_unchanged(sys.argv[1], *map(int, sys.argv[2:])))
