"""Finds, measures and ends all processes of one sandbox.

A sandbox runs a buyer's function. Its processes are one process group, which none of them can
leave, and its first process is the group's leader. The kernel delivers a signal to a whole group at
once, even to a child that is being forked. Orphans are adopted by the leader.
"""

import os
import re
import signal
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from functools import partial
from io import FileIO
from typing import NamedTuple

from econode.machine.process_stat import read_proc_file, read_stat
from node.machine.process_accounting import (
    PROCESS_GONE_ERRORS,
    CpuTime,
    count_other_bytes,
    count_private_bytes,
    count_private_share,
    parse_sizes,
    read_sizes,
)
from node.sandbox import pidfd

_COUNTS = re.compile(rb"\n(Threads|FDSize):\s+(\d+)")
_FORKS = re.compile(rb"\nprocesses (\d+)")
_READ_BYTES = 1 << 16
_END_POLL_S = 0.002
_END_SECONDS_MAX = 30.0


class GroupProcess(NamedTuple):
    """A snapshot of one process of the group."""

    pid: int
    parent: int
    start_ticks: int
    """The start time, in clock ticks. It distinguishes two processes that had the same id."""
    has_memory: bool
    """False once the process's first thread has ended; Linux then hides its memory use."""
    is_running: bool
    threads: int
    descriptors: int
    """The number of slots in the process's table of open files."""
    page_bytes: int
    """The bytes of the process's anonymous and swapped pages, which its forks may share."""
    other_bytes: int
    """The bytes of the process's page tables and huge pages."""
    own_ticks: int
    reaped_ticks: int


class GroupUsage(NamedTuple):
    """The totals of a process group. `memory_bytes` counts shared pages for each process."""

    threads: int
    descriptors: int
    """The slots for open files in all processes but the leader, which inherits a table as large as
    the node's.
    """
    memory_bytes: int
    cpu_s: float


def _find_group(pid: int) -> int | None:
    """The process group of `pid`; None if there is no such process."""
    try:
        return os.getpgid(pid)
    except ProcessLookupError, PermissionError:
        return None


@contextmanager
def open_signaller(pid: int, group: int) -> Iterator[Callable[[int], object]]:
    """Yield a function that signals the process `pid`, and no later one with the same id. Raises
    PermissionError if it is not in `group`, and another OSError if it has ended."""
    descriptor = pidfd.open_process(pid)
    try:
        if os.getpgid(pid) != group:
            raise PermissionError(f"expected a process of the group {group}, got {pid}")
        yield partial(pidfd.send_signal, descriptor)
    finally:
        os.close(descriptor)


def _count_forks() -> int | None:
    """The number of processes and threads started since boot; None if the system hides it."""
    with suppress(OSError):
        if match := _FORKS.search(read_proc_file("/proc/stat")):
            return int(match[1])
    return None


def _read_member(pid: int) -> GroupProcess:
    """Read a process's state from /proc.

    Raises FileNotFoundError or ProcessLookupError if the process has been reaped.
    """
    stat = read_stat(f"/proc/{pid}")
    status = read_proc_file(f"/proc/{pid}/status")
    counts = {key: int(value) for key, value in _COUNTS.findall(status)}
    sizes = parse_sizes(status)
    return GroupProcess(
        pid=pid,
        parent=stat.parent,
        start_ticks=stat.start_ticks,
        has_memory=b"RssAnon" in sizes,
        is_running=not stat.has_ended or counts[b"Threads"] > 1,
        threads=counts[b"Threads"],
        descriptors=counts[b"FDSize"],
        # Shared memory counts by its mapped pages. A container counts it by its files instead,
        # since it has a /dev/shm of its own.
        page_bytes=count_private_bytes(sizes) + sizes.get(b"RssShmem", 0),
        other_bytes=count_other_bytes(sizes),
        own_ticks=stat.own_ticks,
        reaped_ticks=stat.reaped_ticks,
    )


def _read_pss_bytes(pid: int) -> int:
    """A process's proportional share of memory (PSS): each page is divided among its sharers.

    Raises PermissionError for root in a container.
    """
    shares = read_sizes(f"/proc/{pid}/smaps_rollup")
    return count_private_share(shares) + shares.get(b"Pss_Shmem", 0)


def _estimate_overlap(smaps: FileIO) -> int:
    """Estimate how many bytes are counted more than once because one process shares its pages.

    The estimate is a lower bound. `smaps` is that process's smaps_rollup. Its anonymous memory
    divided by its proportional share (PSS) is at most the mean number of processes that share one
    of its pages.
    """
    sizes = parse_sizes(os.pread(smaps.fileno(), _READ_BYTES, 0))
    anonymous, share = sizes.get(b"Anonymous", 0), sizes.get(b"Pss_Anon", 0)
    return anonymous * anonymous // share - anonymous if share else 0


class ProcessGroup:
    """The process group led by `leader`, which is a child of this process.

    The leader's id is also the group's id, so the leader must be reaped last. Create this object
    before the leader changes its user.
    """

    def __init__(self, leader: int, *, may_grow: bool) -> None:
        self._leader = leader
        self._may_grow = may_grow
        self._other_pids: list[int] = []
        self._last_fork_count: int | None = None
        self.members: list[GroupProcess] = []
        """The processes as of the last `poll`, the leader first."""
        self._cpu_time = CpuTime()
        self._leader_smaps: FileIO | None = None
        if may_grow:
            with suppress(OSError):  # root in a container cannot open it later
                self._leader_smaps = FileIO(f"/proc/{leader}/smaps_rollup")

    def send_signal(self, signum: int) -> None:
        with suppress(ProcessLookupError):
            os.killpg(self._leader, signum)

    def list_others(self) -> list[int]:
        """The ids of all the group's processes but the leader, including zombies.

        Linux has no list of a group's members, so all of the machine's processes are searched, at
        one system call each. The search is skipped if no process has started since the last one.
        """
        if not self._may_grow:
            return []
        forks = _count_forks()
        candidates = self._other_pids
        if forks is None or forks != self._last_fork_count:
            candidates = [int(name) for name in os.listdir("/proc") if name.isdigit()]
        leader = self._leader
        self._last_fork_count = forks
        self._other_pids = [
            pid for pid in candidates if _find_group(pid) == leader and pid != leader
        ]
        return self._other_pids

    def _read_others(self) -> list[GroupProcess]:
        members = []
        for pid in self.list_others():
            with suppress(*PROCESS_GONE_ERRORS):
                members.append(_read_member(pid))
        return members

    def poll(self, is_alone: bool) -> GroupUsage | None:
        """Measure all processes of the group; None if the leader's first thread has ended.

        With `is_alone`, the leader is known to be the only process, and no others are searched for.
        Raises OSError.
        """
        leader = _read_member(self._leader)
        if not leader.has_memory:
            return None
        earlier = {(member.pid, member.start_ticks) for member in self.members}
        self.members = [leader] if is_alone else [leader, *self._read_others()]
        self._kill_unmeasurable()
        sizes = {member.pid: member.page_bytes + member.other_bytes for member in self.members}
        memory_bytes = 0
        for member in self.members:
            # A child of vfork shows its parent's memory as its own, until it starts its program.
            is_new = (member.pid, member.start_ticks) not in earlier
            borrowed = sizes.get(member.parent, 0) if is_new else 0
            memory_bytes += max(0, sizes[member.pid] - borrowed)
        return GroupUsage(
            threads=sum(member.threads for member in self.members),
            descriptors=sum(member.descriptors for member in self.members[1:]),
            memory_bytes=memory_bytes,
            cpu_s=self._cpu_time.update(self.members),
        )

    def _kill_unmeasurable(self) -> None:
        """Kill processes whose first thread has ended, since Linux hides their memory use.

        A process that is already exiting keeps its exit code. (A container runs arbitrary programs,
        so it measures such a process through another of its threads.)
        """
        for member in self.members:
            if member.is_running and not member.has_memory:
                with suppress(OSError), open_signaller(member.pid, self._leader) as send:
                    send(signal.SIGKILL)

    def measure_shared(self) -> int:
        """The memory of the members, with each shared page counted once. Blocks: the kernel walks
        their page tables."""
        members = self.members
        other_bytes = sum(member.other_bytes for member in members)
        summed_bytes = other_bytes + sum(member.page_bytes for member in members)
        if self._leader_smaps is None:
            return summed_bytes
        try:
            return other_bytes + sum(_read_pss_bytes(member.pid) for member in members)
        except PermissionError:
            with suppress(ProcessLookupError):
                return summed_bytes - _estimate_overlap(self._leader_smaps)
        return summed_bytes

    def await_end(self) -> None:
        """Wait until no process of the killed group runs. Blocks."""
        os.waitid(os.P_PID, self._leader, os.WEXITED | os.WNOWAIT)
        deadline = time.monotonic() + _END_SECONDS_MAX
        while time.monotonic() < deadline and any(
            member.is_running for member in self._read_others()
        ):
            time.sleep(_END_POLL_S)
        for pid in self._other_pids:
            with suppress(ChildProcessError):  # a container's first process inherits the orphans
                os.waitpid(pid, os.WNOHANG)

    def close(self) -> None:
        if self._leader_smaps is not None:
            self._leader_smaps.close()
