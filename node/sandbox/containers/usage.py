"""Measures a container's memory, CPU time and processes, and enforces their limits."""

import signal
import time
from collections import Counter, deque
from contextlib import suppress
from typing import NamedTuple

from econode.agents.calling import RunFailed, make_limit_failure
from node.machine.process_accounting import (
    PROCESS_GONE_ERRORS,
    CpuTime,
    count_other_bytes,
    count_private_bytes,
    count_private_share,
    read_sizes,
)
from node.sandbox.containers.processes import Process, Processes, UnlinkedFiles
from node.sandbox.containers.spec import Spec

_SURVEY_PAUSE_S = 10.0
"""The longest interval between two surveys, which walk all page tables and open files."""
_SURVEY_SHARE = 0.005
"""The share of a core that surveys may take."""
_FORKED_SHARE = 0.03
"""The share while forks could exceed the limit by writing to their pages, which no poll shows."""
_DENIED_SURVEYS = 10
_POLLS_OVER_LIMIT_MAX = 5
_POLLS_TO_RECOVER = 20
"""For so many further polls, a workspace may get below its limit by losing sessions."""
_OWN_PIDS = (1, 2)
"""A workspace ends with these processes."""
_ENDED_SESSIONS_KEPT = 64


class EndedSession(NamedTuple):
    """The processes of a step or a shell, which were ended so that their workspace can go on."""

    leader: int
    reason: str


class ContainerUsage:
    """A container's totals. A poll reads counters; a rarer survey walks page tables and files."""

    def __init__(self, spec: Spec, processes: Processes) -> None:
        self._spec = spec
        self._processes = processes
        self.memory_bytes = self.peak_memory_bytes = 0
        self.cpu_s = 0.0
        self.runnable = 0
        """The number of processes that ran or waited for a core at the last poll."""
        self.unlinked_files = UnlinkedFiles({}, {}, {})
        self.ended_sessions = deque[EndedSession](maxlen=_ENDED_SESSIONS_KEPT)
        self._dying = set[int]()
        self._cpu_time = CpuTime()
        self._denials = Counter[int]()
        self._double_counted_bytes = self._unlinked_bytes = self._polls_over_limit = 0
        self._survey_at_s = 0.0

    def poll(self, crowding: float = 1.0) -> None:
        """Update the totals. Blocks. Raises RunFailed at a limit, and OSError.

        Routine surveys become `crowding` times rarer, up to their longest interval.
        """
        limits = self._spec.limits
        processes = list(self._processes.list_all())
        self.cpu_s = self._cpu_time.update(processes)
        self.runnable = sum(process.state == b"R" for process in processes)
        if sum(process.threads for process in processes if process.pid != 1) > limits.processes_max:
            message = f"{self._spec.subject} started too many processes and threads"
            raise make_limit_failure("crashed", message, "processes_max", limits)
        if self.cpu_s > limits.cpu_s:
            raise make_limit_failure(
                "timeout", f"{self._spec.subject} used too much CPU time", "cpu_s", limits
            )
        self._check_memory(processes, crowding)
        if self._spec.priority.is_idle:
            pid_by_session = {
                process.session: process.pid for process in processes if process.state != b"Z"
            }
            for pid in pid_by_session.values():
                self._processes.lower_session_priority(pid)

    def _check_memory(self, processes: list[Process], crowding: float) -> None:
        private_bytes = {}
        other_bytes = self._processes.measure_shared_memory()
        for process in processes:
            sizes = read_sizes(f"{process.folder}/status")
            # Without RssShmem, unlike in a native sandbox: shared memory counts by its files.
            private_bytes[process] = count_private_bytes(sizes)
            other_bytes += count_other_bytes(sizes)

        def total_bytes() -> int:
            counted_once = max(
                [
                    sum(private_bytes.values()) - self._double_counted_bytes,
                    0,
                    *private_bytes.values(),
                ]
            )
            return counted_once + other_bytes + self._unlinked_bytes

        if total_bytes() > self._spec.memory_bytes or time.monotonic() >= self._survey_at_s:
            self._survey(private_bytes, crowding)
        self.memory_bytes = total_bytes()
        self.peak_memory_bytes = max(self.peak_memory_bytes, self.memory_bytes)
        self._polls_over_limit = (
            self._polls_over_limit + 1 if self.memory_bytes > self._spec.memory_bytes else 0
        )
        # A child of vfork shows its parent's memory as its own, and shares shift while forks end.
        is_certain = max(private_bytes.values(), default=0) + other_bytes > self._spec.memory_bytes
        if not self._polls_over_limit:
            self._dying.clear()
        if is_certain or self._polls_over_limit >= _POLLS_OVER_LIMIT_MAX:
            message = f"{self._spec.subject} used too much memory: {self.memory_bytes} bytes"
            failure = make_limit_failure("memory", message, "memory_bytes", self._spec)
            if not self._end_largest_sessions(private_bytes, failure.detail):
                raise failure

    def _end_largest_sessions(self, private_bytes: dict[Process, int], reason: str) -> bool:
        """False unless that may bring a workspace below its limit."""
        is_hopeless = self._polls_over_limit > _POLLS_OVER_LIMIT_MAX + _POLLS_TO_RECOVER
        if is_hopeless or not self._spec.is_workspace:
            return False
        own = {process.session for process in private_bytes if process.pid in _OWN_PIDS}
        sizes = Counter[int]()
        for process, size in private_bytes.items():
            if size and process.session not in own:
                sizes[process.session] += size
        if not sizes or self._processes.measure_shared_memory() > self._spec.memory_bytes:
            return False
        # Those that are dying come first, since their memory is still being freed.
        excess = self.memory_bytes - self._spec.memory_bytes
        for session in sorted(sizes, key=lambda x: (x in self._dying, sizes[x]), reverse=True):
            if session not in self._dying:
                self._dying.add(session)
                self.ended_sessions.append(EndedSession(session, reason))
            if (excess := excess - sizes[session]) <= 0:
                break
        for process in private_bytes:
            if process.session in self._dying:
                self._processes.send_signal(process.pid, signal.SIGKILL)
        self._survey_at_s = 0.0
        return True

    def _survey(self, private_bytes: dict[Process, int], crowding: float) -> None:
        began_s = time.thread_time()
        unlinked = UnlinkedFiles({}, {}, {})
        denials = Counter[int]()
        self._double_counted_bytes = 0
        for process, size in private_bytes.items():
            if not size:
                continue
            try:
                shares = read_sizes(f"{process.folder}/smaps_rollup")
                self._double_counted_bytes += size - count_private_share(shares)
                with suppress(*PROCESS_GONE_ERRORS):
                    self._processes.add_unlinked_files(process, unlinked)
            except PermissionError:  # it is ending, or its program's file is unreadable
                denials[process.pid] = self._denials[process.pid] + 1
        if max(denials.values(), default=0) >= _DENIED_SURVEYS:
            raise RunFailed("crashed", "a process cannot be measured; make its program readable")
        for inode, size in unlinked.in_memory.items():  # pages outlive a mapping that shrinks
            unlinked.in_memory[inode] = max(size, self.unlinked_files.in_memory.get(inode, 0))
        self.unlinked_files = unlinked
        self._denials = denials
        # A mapping may be mostly untouched, but it holds no more than all shared memory.
        machine = read_sizes("/proc/meminfo")
        possible = machine[b"Shmem"] + machine[b"SwapTotal"] - machine[b"SwapFree"]
        self._unlinked_bytes = min(sum(unlinked.in_memory.values()), possible)
        cost_s = time.thread_time() - began_s
        may_exceed = sum(private_bytes.values()) > self._spec.memory_bytes
        share = _FORKED_SHARE if may_exceed else _SURVEY_SHARE / crowding
        self._survey_at_s = time.monotonic() + min(cost_s / share, _SURVEY_PAUSE_S)
