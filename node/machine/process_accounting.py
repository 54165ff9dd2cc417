"""Measures the CPU time, memory and deleted files of a buyer's processes, from /proc.

Native sandboxes and containers share these parts. Each finds its processes in its own way.
"""

import os
import re
from collections.abc import Iterable, Iterator
from contextlib import suppress
from typing import NamedTuple, Protocol

from econode.machine.process_stat import TICKS_PER_S, read_proc_file

PROCESS_GONE_ERRORS = (FileNotFoundError, ProcessLookupError)
_SIZES = re.compile(rb"\n(\w+):\s+(\d+) kB")
"""Matches a line such as `RssAnon:  1024 kB`."""

Sizes = dict[bytes, int]
"""The sizes in a file such as /proc/PID/status, in bytes, by their names."""


class _TimedProcess(Protocol):
    @property
    def pid(self) -> int: ...
    @property
    def start_ticks(self) -> int: ...
    @property
    def own_ticks(self) -> int: ...
    @property
    def reaped_ticks(self) -> int: ...


class CpuTime:
    """Sums the CPU time of a changing set of processes, including those that have ended.

    A parent inherits the time of the children that it reaps, unless it ignores SIGCHLD. In that
    case each ended child counts with the time that it had at its last update.
    """

    def __init__(self) -> None:
        self._own_ticks: dict[tuple[int, int], int] = {}
        """The CPU time of each process at the last update, by its id and start time."""
        self._ended_ticks = self._total_ticks = 0

    def update(self, processes: Iterable[_TimedProcess]) -> float:
        """Take a snapshot of all present processes, and return the total so far, in seconds."""
        earlier, self._own_ticks = self._own_ticks, {}
        reaped_ticks = 0
        for process in processes:
            self._own_ticks[process.pid, process.start_ticks] = process.own_ticks
            reaped_ticks += process.reaped_ticks
        self._ended_ticks += sum(earlier[key] for key in earlier.keys() - self._own_ticks)
        ticks = sum(self._own_ticks.values()) + max(reaped_ticks, self._ended_ticks)
        self._total_ticks = max(self._total_ticks, ticks)
        return self._total_ticks / TICKS_PER_S


def parse_sizes(content: bytes) -> Sizes:
    return {key: int(value) << 10 for key, value in _SIZES.findall(content)}


def read_sizes(path: str) -> Sizes:
    """Read the sizes in a file of /proc; empty if its process has ended."""
    try:
        return parse_sizes(read_proc_file(path))
    except PROCESS_GONE_ERRORS:
        return {}


def count_private_bytes(status: Sizes) -> int:
    """The anonymous and swapped pages in /proc/PID/status. Forks may share them."""
    return status.get(b"RssAnon", 0) + status.get(b"VmSwap", 0)


def count_private_share(smaps_rollup: Sizes) -> int:
    """A process's proportional share (PSS) of its anonymous and swapped pages: each page is divided
    among the forks that share it."""
    return smaps_rollup.get(b"Pss_Anon", 0) + smaps_rollup.get(b"SwapPss", 0)


def count_other_bytes(status: Sizes) -> int:
    """The page tables and huge pages in /proc/PID/status."""
    return status.get(b"VmPTE", 0) + status.get(b"HugetlbPages", 0)


class MappedFile(NamedTuple):
    """One line of /proc/PID/maps that names a file."""

    device: int
    inode: int
    end_offset: int
    """The offset in the file at which the mapping ends."""
    name: bytes


def parse_mapped_file(line: bytes) -> MappedFile:
    span, _, offset, device, inode, name = line.removesuffix(b"\n").split(maxsplit=5)
    low, high = (int(address, 16) for address in span.split(b"-"))
    major, minor = (int(part, 16) for part in device.split(b":"))
    return MappedFile(os.makedev(major, minor), int(inode), int(offset, 16) + high - low, name)


def list_open_unlinked(
    folder: str, ignored: tuple[type[OSError], ...]
) -> Iterator[tuple[str, os.stat_result]]:
    """Yield the link in /proc and the status of each open file that is in no folder.

    `folder` is the process's folder in /proc. A descriptor is skipped if reading its status raises
    one of `ignored`. Raises OSError.
    """
    for number in os.listdir(f"{folder}/fd"):
        link = f"{folder}/fd/{number}"
        with suppress(*ignored):
            try:
                status = os.stat(link)
            except PermissionError:  # a container's FUSE mount lets nobody outside read a status
                if os.readlink(link).endswith(" (deleted)"):
                    raise
                continue
            if status.st_nlink == 0:
                yield link, status
