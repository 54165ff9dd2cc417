"""Parses Linux's /proc/PID/stat, which proc(5) describes. Needs only the standard library."""

import os
from collections.abc import Iterator
from contextlib import suppress
from typing import NamedTuple

TICKS_PER_S = os.sysconf("SC_CLK_TCK")
_READ_BYTES = 1 << 16


class ProcessStat(NamedTuple):
    """A snapshot of one process or thread. Times are in clock ticks; see TICKS_PER_S."""

    state: bytes
    """One letter, such as R (runnable), S (sleeping), T (stopped), Z (zombie) or X (dead)."""
    parent: int
    group: int
    session: int
    own_ticks: int
    """The CPU time of the process, in user and kernel mode."""
    reaped_ticks: int
    """The CPU time of the children that the process has waited for."""
    threads: int
    start_ticks: int
    """The start time. It distinguishes two processes that had the same id."""
    argument_addresses: tuple[int, ...]
    """The start and the end of the command line in memory; empty if the kernel omits them."""

    @property
    def has_ended(self) -> bool:
        """Whether the first thread has ended. Other threads may still run."""
        return self.state in (b"Z", b"X")


def parse_stat(content: bytes) -> ProcessStat:
    """Parse the content of a stat file. Raises ProcessLookupError if it is empty or cut short."""
    # The file reads "PID (NAME) STATE ...". NAME may hold any bytes, but no later field has a ")".
    fields = content.rpartition(b")")[2].split()
    if len(fields) < 20:
        raise ProcessLookupError(f"expected 20 or more fields after the name, got {len(fields)}")
    return ProcessStat(
        state=fields[0],
        parent=int(fields[1]),
        group=int(fields[2]),
        session=int(fields[3]),
        own_ticks=int(fields[11]) + int(fields[12]),
        reaped_ticks=int(fields[13]) + int(fields[14]),
        threads=int(fields[17]),
        start_ticks=int(fields[19]),
        argument_addresses=tuple(map(int, fields[45:47])),
    )


def read_stat(folder: str) -> ProcessStat:
    """Read the stat file in the folder of a process or thread, such as "/proc/1".

    Raises FileNotFoundError or ProcessLookupError if the process has been reaped, or another
    OSError.
    """
    return parse_stat(read_proc_file(f"{folder}/stat"))


def read_proc_file(path: str) -> bytes:
    """Read a whole file in /proc, with fewer system calls than `open` makes."""
    descriptor = os.open(path, os.O_RDONLY)
    try:
        parts = []
        while part := os.read(descriptor, _READ_BYTES):
            parts.append(part)
        return b"".join(parts)
    finally:
        os.close(descriptor)


def list_pids_with_parents() -> Iterator[tuple[int, int]]:
    """Yield the id of each process with its parent's id. Raises OSError if there is no /proc."""
    for name in filter(str.isdecimal, os.listdir("/proc")):
        with suppress(OSError):  # the process has ended
            yield int(name), read_stat(f"/proc/{name}").parent
