"""Tracks how long a file's fsyncs take, to decide whether they should run in a thread."""

import time
from collections import deque

QUICK_SYNC_S = 0.002
"""Syncs faster than this are done inline, since a thread would cost about as much."""
STALL_S = 0.1
SYNCS_KEPT = 32


class SyncTime:
    """The durations of the latest syncs. Safe to use from any thread."""

    def __init__(self) -> None:
        self._seconds = deque[float](maxlen=SYNCS_KEPT)

    def note(self, began_s: float) -> None:
        """Record a sync that just ended, and began at the `time.perf_counter` value `began_s`."""
        self._seconds.append(time.perf_counter() - began_s)

    def is_quick(self) -> bool:
        """Whether a quarter of the recent syncs were quick, and none stalled.

        A quarter is enough: on a busy machine, many syncs include a wait for the CPU, which says
        nothing about the disk.
        """
        durations = sorted(self._seconds)
        if not durations:
            return False
        lower_quartile_s = durations[len(durations) // 4]
        slowest_s = durations[-1]
        return lower_quartile_s < QUICK_SYNC_S and slowest_s < STALL_S
