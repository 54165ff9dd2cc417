"""Keeps guests off the cores that the owner uses, where priorities cannot do that.

See docs/adr/0114-guests-leave-the-owners-cores.md.
"""

import os
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Sequence
from contextlib import suppress
from typing import Protocol

from node.machine.owner_load import CpuTimes, list_owners_cpus, read_cpu_times

MEASURE_SECONDS = 0.5
_STALE_SECONDS = 5.0
"""After a gap of this length, the average load says little about the present."""


class Throttle:
    """Decides which of the machine's `cpus` are left for guests, who usually have `shared_cpus`."""

    def __init__(self, cpus: Collection[int], shared_cpus: Collection[int]) -> None:
        self._cpus = frozenset(cpus)
        self._shared_cpus = frozenset(shared_cpus)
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

    def assign_cpus(self, usual_sets: Sequence[frozenset[int]]) -> list[frozenset[int]]:
        """The cores for each run, given its usual ones. The least used replace the owner's."""
        available = self._list_available()
        runs_by_cpu = Counter(cpu for usual in usual_sets for cpu in usual)
        assigned = []
        for usual in usual_sets:
            kept = usual.difference(self._owners_cpus)
            others = [cpu for cpu in available if cpu not in kept]
            others.sort(key=lambda cpu: runs_by_cpu[cpu])
            replacements = others[: len(usual) - len(kept)]
            runs_by_cpu.update(replacements)
            assigned.append(kept.union(replacements))
        return assigned

    def _list_available(self) -> list[int]:
        if self.is_machine_full:
            return self._owners_cpus[-1:]  # the least busy core, since Linux demands at least one
        free = self._cpus.difference(self._owners_cpus)
        shared_first = sorted(free, key=lambda cpu: (cpu not in self._shared_cpus, cpu))
        return shared_first[: len(self._shared_cpus)]


class SelfPlacing(Protocol):
    """A run that moves its own threads among the cores."""

    def read_cpus(self) -> frozenset[int]: ...

    def displace(self, cpus: frozenset[int] | None) -> None: ...


class Affinity:
    """Moves the threads of one run among the cores. `list_threads` lists parents first."""

    def __init__(
        self,
        list_threads: Callable[[], list[int]],
        placing: SelfPlacing | None = None,
    ) -> None:
        self._placing = placing
        self._list_threads = list_threads
        self._usual: frozenset[int] = frozenset()
        self._is_moved = False

    def read_usual_cpus(self) -> frozenset[int]:
        """The cores that the run has while it is not moved."""
        threads = self._list_threads()
        if self._placing is not None:
            self._usual = self._placing.read_cpus()
        elif threads and not self._is_moved:
            with suppress(ProcessLookupError):
                # A container pins only its innermost processes.
                self._usual = frozenset(os.sched_getaffinity(threads[-1]))
        return self._usual

    def move_to(self, cpus: frozenset[int]) -> None:
        if self._placing is not None:
            self._placing.displace(cpus if cpus != self._usual else None)
        elif cpus != self._usual or self._is_moved:
            _pin_threads(self._list_threads(), cpus)
        self._is_moved = cpus != self._usual

    def restore(self) -> None:
        self.move_to(self._usual)


def _pin_threads(threads: Iterable[int], cpus: frozenset[int]) -> None:
    for thread in threads:
        # The thread may have ended or changed its user, or the cores may have gone offline.
        with suppress(OSError):
            os.sched_setaffinity(thread, cpus)
