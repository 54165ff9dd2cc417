"""Predicts when the node's disk will be full, from the change in free space over the last hours."""

import math
import shutil
from collections import deque
from itertools import pairwise
from pathlib import Path

import trio

from node.machine.clock import read_timer_ms

LOOK_SECONDS = 600.0
"""The interval between two samples."""
LOOKS_MAX = 37
"""The samples kept: six hours' worth."""
MEASURED_MS_MIN = 30 * 60_000
_BURST_INTERVALS = 2
"""The forecast ignores this many sampling intervals: those in which the disk lost the most space.
A single download can span two intervals, and says nothing about lasting growth.
"""
DAY_S = 86_400
LEFT_S_MIN = 3 * DAY_S
"""An alarm is raised if the disk will be full within this time, which leaves the owner a weekend
and a day to get a larger one.
"""
FREE_BYTES_MIN = 1 << 30
"""An alarm is raised with less free space, however slowly the disk fills."""


class DiskWatch:
    """Samples the disk's free space periodically while `run` is running."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._samples: deque[tuple[int, int]] = deque(maxlen=LOOKS_MAX)
        """The samples: each has a time in ms and the free bytes at that time."""

    async def run(self) -> None:
        """Sample the free space, until cancelled."""
        while True:
            self.note(read_timer_ms(), self.look())
            await trio.sleep(LOOK_SECONDS)

    def look(self) -> int:
        """Free bytes now."""
        return shutil.disk_usage(self._folder).free

    def note(self, at_ms: int, free: int) -> None:
        """Record a sample of `free` bytes."""
        self._samples.append((at_ms, free))

    def compute_left_s(self) -> float:
        """Seconds until the disk is full at the measured rate; infinite if it is not filling up, or
        has not been measured for long enough.
        """
        intervals = sorted(
            (free_before - free_after, end_ms - begin_ms)
            for (begin_ms, free_before), (end_ms, free_after) in pairwise(self._samples)
        )
        if sum(length_ms for _, length_ms in intervals) < MEASURED_MS_MIN:
            return math.inf
        steady = intervals[:-_BURST_INTERVALS] or intervals
        consumed = sum(size for size, _ in steady)
        if consumed <= 0:
            return math.inf
        _, free_now = self._samples[-1]
        return free_now * sum(length_ms for _, length_ms in steady) / consumed / 1_000

    def list_alarms(self) -> list[str]:
        """An alarm if the disk is nearly full, or will be soon."""
        left_s = self.compute_left_s()
        free = math.inf
        if self._samples:
            _, free = self._samples[-1]
        if left_s >= LEFT_S_MIN and free >= FREE_BYTES_MIN:
            return []
        forecast = ""
        if left_s < math.inf:
            forecast = f", and will be full in {left_s / DAY_S:.1f} days at this rate"
        alarm = (
            f"the disk of {self._folder} has {free / (1 << 30):.1f} GiB left{forecast}: lower"
            " [ledger] retention_hours or [storage] blob_store_bytes_max, or move the home to a"
            " larger one"
        )
        return [alarm]
