"""Measures the files that a sandbox has deleted, and still holds open or mapped.

Such files are in no folder but still take disk space, so they count towards the disk limit of the
sandbox, in which a buyer's function runs.
"""

import os
import threading
from collections.abc import Iterable, Iterator
from contextlib import suppress
from pathlib import Path

from node.machine.process_accounting import (
    PROCESS_GONE_ERRORS,
    list_open_unlinked,
    parse_mapped_file,
)
from node.sandbox.folders import Reserve


class DeletedFiles:
    """Measures the deleted files below `folders` that the sandbox led by `pid` holds.

    Create this object before that process changes its user: afterwards, root in a container may not
    open the process's /proc/PID/maps. Raises OSError.
    """

    def __init__(self, pid: int, folders: Iterable[Path], reserve: Reserve) -> None:
        self._leader = Path(f"/proc/{pid}")
        self._reserve = reserve
        self._folders = tuple(os.fsencode(folder.resolve()) + b"/" for folder in folders)
        self._maps = (self._leader / "maps").open("rb")
        self._lock = threading.Lock()

    def measure(self, others: Iterable[int]) -> tuple[int, int]:
        """Return the size of all deleted files, and of those that are mapped. Blocks.

        `others` are the ids of the sandbox's further processes. One mapped page keeps a whole file
        on disk, and only an open descriptor reveals that file's size. So mapped files without a
        descriptor count as all the free space that the disk has lost since the process began.
        """
        open_sizes = dict[int, int]()
        mapped = dict[int, int]()
        for process in (self._leader, *(Path(f"/proc/{pid}") for pid in others)):
            open_sizes |= self._list_open(process)
            for inode, end in self._list_mapped(process):
                mapped[inode] = max(end, mapped.get(inode, 0))
        closed_bytes = sum(end for inode, end in mapped.items() if inode not in open_sizes)
        if closed_bytes:
            closed_bytes = max(closed_bytes, self._reserve.measure_loss())
        total_bytes = closed_bytes + sum(open_sizes.values())
        mapped_bytes = closed_bytes + sum(open_sizes.get(inode, 0) for inode in mapped)
        return total_bytes, mapped_bytes

    def _list_open(self, process: Path) -> dict[int, int]:
        sizes = {}
        # Root in a container may be denied access. The check of the disk's free space (`Reserve`)
        # still catches such files.
        with suppress(OSError):
            for link, status in list_open_unlinked(str(process), ignored=(OSError,)):
                sizes[status.st_ino] = status.st_size  # counts even if readlink fails
                # Unlike a container, a sandbox shares the machine's file systems, so only the
                # path shows whether a file is the sandbox's.
                with suppress(OSError):
                    if not os.readlink(os.fsencode(link)).startswith(self._folders):
                        del sizes[status.st_ino]
        return sizes

    def _list_mapped(self, process: Path) -> Iterator[tuple[int, int]]:
        """For each mapping of a deleted file, the inode and the offset at which it ends."""
        for line in self._read_maps(process):
            if line.endswith(b" (deleted)\n"):
                mapped = parse_mapped_file(line)
                if mapped.name.startswith(self._folders):
                    yield mapped.inode, mapped.end_offset

    def _read_maps(self, process: Path) -> Iterator[bytes]:
        """Yield the lines of a process's /proc/PID/maps.

        The file that `__init__` opened is only a fallback, because it is empty after an exec.
        """
        with suppress(*PROCESS_GONE_ERRORS):
            try:
                with (process / "maps").open("rb") as maps:
                    yield from maps
            except PermissionError:
                if process == self._leader:
                    with self._lock:
                        self._maps.seek(0)
                        yield from self._maps

    def close(self) -> None:
        self._maps.close()
