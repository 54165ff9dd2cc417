"""Measures how long a buyer's run has waited for a CPU because of other programs (held time).

A run is one execution of a buyer's code on this machine. If the buyer pays for run time, the held
time is deducted, since the seller's other programs caused it.
"""

import os
import time
from collections.abc import Iterator
from contextlib import suppress

from econode.machine.process_stat import TICKS_PER_S, read_stat

_READ_BYTES = 1 << 16
_TICK_NS = 10**9 // TICKS_PER_S
_PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")


class HeldTime:
    """Tracks the held time of the process `pid` and its descendants, which may use `cores` cores.

    A run's own threads also compete with each other for a CPU. So waiting counts as held time only
    as far as the run got less CPU time than its cores could give. The buyer thus always pays for
    the CPU time that the run has used.
    """

    def __init__(self, pid: int, cores: int) -> None:
        self._pid = pid
        self._cores = cores
        self._threads: dict[str, tuple[int, int]] = {}
        """By thread: the nanoseconds that it had run and waited at the last reading."""
        self._processes: list[str] = []
        self._read_threads()
        self._ran_ns = self._waited_ns = 0
        self._initial_ticks = self._count_ticks()
        self._process_cpu_ns = 0
        self._began_ns = time.monotonic_ns()

    def read_s(self, frozen_s: float = 0.0) -> float:
        """The held time so far, in seconds. The processes were stopped for `frozen_s` in all.

        Call this often: when a thread ends, its waiting since the last call is lost.
        """
        before = self._threads
        self._read_threads()
        for thread, (ran_ns, waited_ns) in self._threads.items():
            ran_before_ns, waited_before_ns = before.get(thread, (0, 0))
            self._ran_ns += ran_ns - ran_before_ns
            self._waited_ns += waited_ns - waited_before_ns
        process_cpu_ns = (self._count_ticks() - self._initial_ticks) * _TICK_NS
        self._process_cpu_ns = max(self._process_cpu_ns, process_cpu_ns)
        used_ns = max(self._ran_ns, self._process_cpu_ns)
        elapsed_ns = time.monotonic_ns() - self._began_ns - 1e9 * frozen_s
        unserved_ns = elapsed_ns - used_ns / self._cores
        return max(0, min(self._waited_ns, unserved_ns)) / 1e9

    @property
    def cpu_s(self) -> float:
        """The CPU time that the processes had used at the last reading."""
        return max(self._ran_ns, self._process_cpu_ns) / 1e9

    def list_thread_ids(self) -> list[int]:
        """The threads that the last reading has found, parents first."""
        return [int(os.path.basename(folder)) for folder in self._threads]

    def read_memory_bytes(self) -> int:
        """The private memory of the processes that the last reading has found."""
        pages = 0
        for pid in self._processes:
            with suppress(OSError):
                _, resident, shared, *_ = map(int, _read(f"/proc/{pid}/statm").split())
                pages += resident - shared
        return pages * _PAGE_BYTES

    def _count_ticks(self) -> int:
        """The processes' CPU time, in clock ticks.

        It is coarser than the threads' own counts, but includes the threads and children that began
        and ended between two readings.
        """
        ticks = 0
        for pid in self._processes:
            with suppress(OSError):
                stat = read_stat(f"/proc/{pid}")
                ticks += stat.own_ticks + stat.reaped_ticks
        return ticks

    def _read_threads(self) -> None:
        self._threads, self._processes = {}, [str(self._pid)]
        for pid in self._processes:
            for folder in _list_threads(pid):
                with suppress(OSError):  # the thread has ended
                    ran_ns, waited_ns, _ = map(int, _read(f"{folder}/schedstat").split())
                    self._threads[folder] = ran_ns, waited_ns
                    self._processes += _read(f"{folder}/children").split()


def _list_threads(pid: str) -> Iterator[str]:
    with suppress(OSError):
        yield from (
            f"/proc/{pid}/task/{thread_id}" for thread_id in os.listdir(f"/proc/{pid}/task")
        )


def _read(path: str) -> str:
    descriptor = os.open(path, os.O_RDONLY)
    try:
        return os.read(descriptor, _READ_BYTES).decode(errors="replace")
    finally:
        os.close(descriptor)
