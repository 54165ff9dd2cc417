"""Measures from outside what a running node uses: memory, open files, disk space."""

import os
import statistics
from dataclasses import dataclass
from pathlib import Path

import msgspec

from devnet.soak.town import FILE_STORE_BYTES, SoakNode
from node.machine.memory import read_rss_bytes

_MIB = 1 << 20
WARM_SHARE = 3
"""Growth is measured after the first third of the run, when caches and pools are full."""
MEMORY_GROWTH_MAX = 0.25
OPEN_FILES_GROWTH_MAX = 32
_WINDOW_READINGS = 20
"""Five minutes of readings. In less time, the node may not have started all its sandboxes."""
VOTES_BYTES_MAX = 128 * _MIB
OTHER_BYTES_MAX = 64 * _MIB
"""Limit for everything in a home except its ledger, votes, blobs and files: logs, temporary
files, notes."""


class ResourceReading(msgspec.Struct, frozen=True):
    """A node's use of resources, in bytes except `open_files`; 0 where the system gives no
    value."""

    memory: int
    open_files: int
    ledger: int
    votes: int
    blobs: int
    other: int
    files: int = 0


@dataclass(frozen=True, slots=True)
class ResourceGrowth:
    """The readings of one process, in order."""

    readings: list[ResourceReading]

    def list_findings(self) -> list[str]:
        """A message for each resource that grew beyond its limit."""
        if len(self.readings) < WARM_SHARE:
            return []
        warm = self.readings[len(self.readings) // WARM_SHARE]
        last = self.readings[-1]
        found = []
        if last.memory > warm.memory * (1 + MEMORY_GROWTH_MAX):
            found.append(f"memory grew from {warm.memory // _MIB} to {last.memory // _MIB} MiB")
        found += self._find_leaked_files()
        if last.votes > VOTES_BYTES_MAX:
            found.append(f"the vote log has {last.votes // _MIB} MiB")
        if last.files > FILE_STORE_BYTES * 1.25:  # hash trees and partial files add to it
            found.append(f"the store of files has {last.files // _MIB} MiB")
        if last.other > OTHER_BYTES_MAX:
            found.append(f"{last.other // _MIB} MiB besides ledger, votes, blobs and files")
        return found

    def can_judge_open_files(self) -> bool:
        return len(self.readings) >= WARM_SHARE * _WINDOW_READINGS

    def _find_leaked_files(self) -> list[str]:
        """Compares medians, because sandboxes come and go, each with a dozen open files."""
        if not self.can_judge_open_files():
            return []
        counts = [reading.open_files for reading in self.readings]
        warm_counts = counts[len(counts) // WARM_SHARE :]
        early = statistics.median_low(warm_counts[:_WINDOW_READINGS])
        late = statistics.median_low(warm_counts[-_WINDOW_READINGS:])
        if late > early + OPEN_FILES_GROWTH_MAX:
            return [f"open files grew from {early} to {late}"]
        return []


def read(node: SoakNode) -> ResourceReading:
    home = node.home
    process = Path("/proc", str(node.process.pid))
    ledger = _measure(home.ledger_path)
    votes = _measure(home.votes_path)
    blobs = _add_up(home.path / "blobs")
    files = _add_up(home.path / "files")
    return ResourceReading(
        memory=_read_memory(process),
        open_files=_count_open(process),
        ledger=ledger,
        votes=votes,
        blobs=blobs,
        other=_add_up(home.path) - ledger - votes - blobs - files,
        files=files,
    )


def _read_memory(process: Path) -> int:
    try:
        return read_rss_bytes(process.name)
    except OSError:
        return 0


def _count_open(process: Path) -> int:
    try:
        return len(os.listdir(process / "fd"))
    except OSError:
        return 0


def _measure(database: Path) -> int:
    """The size of a database with the files that SQLite keeps beside it."""
    return sum(_get_size(path) for path in database.parent.glob(f"{database.name}*"))


def _add_up(folder: Path) -> int:
    """The size of a folder's files. Unlike `rglob`, `os.walk` skips a folder that was just
    deleted."""
    return sum(_get_size(Path(top, name)) for top, _, names in os.walk(folder) for name in names)


def _get_size(path: Path) -> int:
    try:
        return path.lstat().st_size  # each sandbox has links to Python, which take no space
    except OSError:
        return 0  # it was just deleted
