"""Enforces the limit on the growth of a container's folders.

Walking many files is slow. So a walk is rare, unless the disk has lost enough free space since the
last one for the limit to be exceeded.
"""

import os
import shutil
import time
from collections.abc import Sequence
from pathlib import Path

import trio

from econode.agents.calling import RunFailed, append_limit
from node.sandbox import folders
from node.sandbox.containers.processes import UnlinkedFiles
from node.sandbox.containers.spec import Spec

ENTRIES_MAX = 5_000_000
_WALK_SHARE = 0.003
"""The share of a core that routine walks may take. A drop in free space causes extra walks."""
_FEW_ENTRIES = 1_000
"""A folder up to this size is also walked before the command starts, and after it ends."""


def compute_allocation_limit(spec: Spec) -> int:
    """The most bytes that one `fallocate` may take. Its file may be on a disk or in memory."""
    free_bytes = min(shutil.disk_usage(path).free for path in (spec.folder, spec.scratch))
    return max(0, min(spec.disk_bytes, spec.memory_bytes, free_bytes // 2))


class DiskQuota:
    """The growth of one container's folder and `temporary` folders. Use it in trio's threads."""

    def __init__(self, spec: Spec, temporary: Sequence[Path]) -> None:
        self._spec = spec
        self._folders = [spec.folder, *temporary]
        self._reserves = [folders.Reserve(spec.folder)]
        if spec.scratch.stat().st_dev != spec.folder.stat().st_dev:
            self._reserves.append(folders.Reserve(spec.scratch))
        self._began_ns = spec.scratch.stat().st_ctime_ns
        self._growth_bytes = self._least_space_lost = self._changed_bytes = 0
        self._next_walk_s = 0.0
        self._initial_bytes: int | None
        try:
            self._initial_bytes = self._walk(_FEW_ENTRIES)
        except folders.Unmeasurable:  # the first check measures it, while the command runs
            self._initial_bytes = None
        self._is_small = self._initial_bytes is not None

    def _measure_space_lost(self) -> int:
        """The free disk space that was lost since the container's start, in bytes."""
        return sum(reserve.measure_loss() for reserve in self._reserves)

    def _walk(self, entries_max: int) -> int:
        seen_inodes: set[int] = set()

        def is_already_counted(status: os.stat_result) -> bool:
            trio.from_thread.check_cancelled()
            if status.st_ino in seen_inodes or self._spec.is_added_by_node(status):
                return True
            if status.st_nlink > 1:
                seen_inodes.add(status.st_ino)
            if status.st_ctime_ns >= self._began_ns:
                self._changed_bytes += status.st_size
            return False

        began_s = time.thread_time()
        self._changed_bytes = 0
        size = folders.measure(self._folders, entries_max, is_already_counted)
        self._next_walk_s = time.monotonic() + (time.thread_time() - began_s) / _WALK_SHARE
        return size

    def _measure_growth(self) -> int:
        try:
            size = self._walk(ENTRIES_MAX)
        except folders.Unreadable:  # tests of permissions make such folders
            return max(self._growth_bytes, self._measure_space_lost())
        except folders.Unmeasurable as error:
            raise RunFailed("crashed", f"{self._spec.subject} made {error}") from None
        if self._initial_bytes is None:
            written = min(self._changed_bytes, max(0, self._measure_space_lost()))
            self._initial_bytes = size - written
        return size - self._initial_bytes

    def check_reserve(self) -> None:
        if any(reserve.is_touched() for reserve in self._reserves):
            raise RunFailed("crashed", "the seller's disk is nearly full")

    def check(self, unlinked: UnlinkedFiles | None) -> None:
        """Raise RunFailed if the folders have grown beyond the limit.

        `unlinked` holds the deleted files that are still in use; None once the command has ended.
        """
        space_lost = self._measure_space_lost()
        limit = self._spec.disk_bytes
        unlinked_bytes = 0
        if unlinked is not None:
            unlinked_bytes = sum((unlinked.mapped_on_disk | unlinked.open_on_disk).values())
        self._least_space_lost = min(self._least_space_lost, space_lost)
        is_walk_due = self._is_small if unlinked is None else time.monotonic() >= self._next_walk_s
        possible_growth = self._growth_bytes + unlinked_bytes + space_lost - self._least_space_lost
        if is_walk_due or possible_growth > limit:
            self._growth_bytes = self._measure_growth()
            self._least_space_lost = space_lost
        used_bytes = self._growth_bytes + unlinked_bytes
        if used_bytes > limit:
            message = f"{self._spec.subject} used too much disk space: {used_bytes} bytes"
            raise RunFailed("crashed", append_limit(message, self._spec.disk_setting, limit))
