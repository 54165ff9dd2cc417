"""How long the syncs of a file take, and whether they are worth a thread."""

import time
from collections import deque

QUICK_SYNC_S = 0.002
"""A disk that can sync in less is waited for: a thread would cost about as much."""
STALL_S = 0.1
SYNCS_KEPT = 32


class SyncTime:
    """What the latest syncs took. Safe to use from any thread."""

    def __init__(self) -> None:
        self._seconds = deque[float](maxlen=SYNCS_KEPT)

    def note(self, began_s: float) -> None:
        """A sync has ended that began at this `time.perf_counter`."""
        self._seconds.append(time.perf_counter() - began_s)

    def is_quick(self) -> bool:
        """A quarter were quick, and none stalled. On a busy machine, many include a wait for the
        processor, which says nothing about the disk."""
        known = sorted(self._seconds)
        return bool(known) and known[len(known) // 4] < QUICK_SYNC_S and known[-1] < STALL_S
