"""Keeps guests off the cores that the owner uses, where priorities cannot do that.

See docs/adr/0114-guests-leave-the-owners-cores.md.
"""

import os
import time
from collections.abc import Collection, Iterable
from contextlib import suppress

from node.machine.owner_load import CpuTimes, list_owners_cpus, read_cpu_times

MEASURE_SECONDS = 0.5
_STALE_SECONDS = 5.0
"""After a gap of this length, the average load says little about the present."""


class Throttle:
    """Decides which of the shared `cpus` are left for guests."""

    def __init__(self, cpus: Collection[int]) -> None:
        self._cpus = frozenset(cpus)
        self._owners_cpus: list[int] = []
        self._last_times: CpuTimes | None = None

    @property
    def is_machine_full(self) -> bool:
        return len(self._owners_cpus) == len(self._cpus)

    def measure_if_due(self, guests_cpu_s: float) -> None:
        """`guests_cpu_s` is the processor time of all runs so far."""
        before = self._last_times
        if before is not None and time.monotonic() < before.clock_s + MEASURE_SECONDS:
            return
        after = read_cpu_times(guests_cpu_s)
        self._last_times = after
        if before is None or after.clock_s > before.clock_s + _STALE_SECONDS:
            self._owners_cpus = []
        else:
            self._owners_cpus = list_owners_cpus(before, after, self._cpus)

    def choose_cpus(self, usual: frozenset[int]) -> frozenset[int]:
        """The cores for a run that usually has `usual`. Free cores replace the owner's.

        On a full machine it is the least busy core, since Linux demands at least one.
        """
        if usual.isdisjoint(self._owners_cpus):
            return usual
        free = self._cpus.difference(self._owners_cpus) or {self._owners_cpus[-1]}
        preferred = sorted(free, key=lambda cpu: (cpu not in usual, cpu))
        return frozenset(preferred[: len(usual)])


class Affinity:
    """Moves the threads of one run among the cores, and back."""

    def __init__(self) -> None:
        self._usual: frozenset[int] = frozenset()
        self._is_moved = False

    def follow(self, throttle: Throttle, threads: list[int]) -> None:
        """`threads` lists parents first. A container pins only its innermost processes."""
        if threads and not self._is_moved:
            with suppress(ProcessLookupError):
                self._usual = frozenset(os.sched_getaffinity(threads[-1]))
        cpus = throttle.choose_cpus(self._usual)
        if cpus != self._usual or self._is_moved:
            _pin(threads, cpus)
        self._is_moved = cpus != self._usual

    def restore(self, threads: list[int]) -> None:
        if self._is_moved:
            _pin(threads, self._usual)
        self._is_moved = False


def _pin(threads: Iterable[int], cpus: frozenset[int]) -> None:
    for thread in threads:
        # The thread may have ended or changed its user, or the cores may have gone offline.
        with suppress(OSError):
            os.sched_setaffinity(thread, cpus)
