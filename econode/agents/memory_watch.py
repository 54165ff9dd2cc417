"""Enforces a worker's memory limit on macOS, by polling `ps`. Needs only the standard library.

macOS refuses a limit below the address space that a process has mapped, which is hundreds of
gigabytes from its start.
"""

import contextlib
import os
import signal
import sys
import time

from econode.agents.rlimits import list_processes

POLL_SECONDS = 1.0


class MemoryWatch:
    """Kills a process group once one of its processes exceeds the limit.

    As on Linux, `memory_bytes` is added to the memory that this interpreter already uses.
    """

    def __init__(self, memory_bytes: int) -> None:
        own_kib = dict(list_processes("pid", "rss")).get(os.getpid())
        if own_kib is None:
            sys.stderr.write("warning: memory_bytes is not enforced while /bin/ps fails\n")
        self._kib_max = (own_kib or 0) + memory_bytes // 1024
        self._polled_s = time.monotonic()
        self.has_killed = False

    def poll(self, group: int) -> None:
        """Check the group, unless the last check is less than `POLL_SECONDS` old."""
        if time.monotonic() - self._polled_s < POLL_SECONDS:
            return
        sizes_kib = [kib for pgid, kib in list_processes("pgid", "rss") if pgid == group]
        self._polled_s = time.monotonic()
        if max(sizes_kib, default=0) > self._kib_max:
            with contextlib.suppress(ProcessLookupError, PermissionError):  # it ended meanwhile
                os.killpg(group, signal.SIGKILL)
                self.has_killed = True
