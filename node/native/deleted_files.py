"""Measures the files that a sandbox has deleted, and still holds open or mapped."""

import os
import threading
from collections.abc import Iterable
from contextlib import suppress
from pathlib import Path

from node.native.folders import Reserve


class DeletedFiles:
    """Those of the process `pid` below `folders`. Make it before the process changes its user:
    root in a container may not open its list of mappings afterwards. Raises OSError."""

    def __init__(self, pid: int, folders: Iterable[Path], reserve: Reserve) -> None:
        self._place, self._reserve = Path(f"/proc/{pid}"), reserve
        self._folders = tuple(os.fsencode(each.resolve()) + b"/" for each in folders)
        self._maps, self._lock = (self._place / "maps").open("rb"), threading.Lock()

    def measure(self) -> tuple[int, int]:
        """The bytes of them all, and of the mapped ones. Blocks.

        One mapped page keeps a whole file, whose size only a descriptor tells. Files without one
        count as all the space that the disk has lost since the process began."""
        sizes, mapped = self._list_open(), self._list_mapped()
        closed = sum(end for inode, end in mapped.items() if inode not in sizes)
        closed = closed and max(closed, self._reserve.measure_loss())
        return closed + sum(sizes.values()), closed + sum(sizes.get(each, 0) for each in mapped)

    def _list_open(self) -> dict[int, int]:
        sizes = {}
        with suppress(OSError):  # root in a container may not look; the reserve holds there, too
            for each in (self._place / "fd").iterdir():
                with suppress(OSError):
                    if (found := each.stat()).st_nlink == 0:
                        sizes[found.st_ino] = found.st_size  # also if its path is too long to read
                        if not os.readlink(bytes(each)).startswith(self._folders):
                            del sizes[found.st_ino]
        return sizes

    def _list_mapped(self) -> dict[int, int]:
        """By inode, the offset at which a file's mappings end."""
        ends: dict[int, int] = {}
        with self._lock, suppress(ProcessLookupError):
            self._maps.seek(0)
            for line in self._maps:
                if line.endswith(b" (deleted)\n"):
                    span, _, offset, _, inode, path = line.split(maxsplit=5)
                    if path.startswith(self._folders):
                        low, high = (int(each, 16) for each in span.split(b"-"))
                        end = int(offset, 16) + high - low
                        ends[int(inode)] = max(end, ends.get(int(inode), 0))
        return ends

    def close(self) -> None:
        self._maps.close()
