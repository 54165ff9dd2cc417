"""The `~/.cache` that a seller keeps for each project of one buyer.

Only one container uses a folder at a time: another could put a link where a mount is being made.
So a project whose commands overlap gets several folders.
"""

import hashlib
import os
import secrets
import time
from collections.abc import AsyncIterator, Iterable
from contextlib import asynccontextmanager
from itertools import count
from pathlib import Path

import trio

from econode.exec.formats.manifest import ENTRIES_MAX
from node.sandbox import folders
from node.sandbox.containers.image_homes import forget_deletions


def _name_project(project: bytes) -> str:
    return hashlib.sha256(project).hexdigest()[:32]


class HomeCaches:
    """Methods raise OSError."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._sizes: dict[str, int] = {}
        self._busy: set[str] = set()
        """The folders that a command uses, or that are being removed."""
        self._cleared: set[str] = set()
        """The busy folders that are removed once their commands end."""

    def load(self) -> None:
        """Blocks."""
        for name in os.listdir(self._folder):
            if size := self._measure_or_remove(name):
                self._sizes[name] = size

    def count_bytes(self) -> int:
        return sum(self._sizes.values())

    @asynccontextmanager
    async def lend(
        self, project: bytes, user: int = 0, is_empty: bool = False
    ) -> AsyncIterator[Path]:
        """Yield a folder. One that `is_empty` is new, and is removed afterwards."""
        numbers = [secrets.token_hex(8)] if is_empty else count()
        names = (f"{_name_project(project)}-{user}-{number}" for number in numbers)
        name = next(name for name in names if name not in self._busy)
        (self._folder / name).mkdir(exist_ok=True)
        self._busy.add(name)
        if is_empty:
            self._cleared.add(name)
        try:
            yield self._folder / name
        finally:
            with trio.CancelScope(shield=True):
                size = await trio.to_thread.run_sync(self._measure_or_remove, name)
            self._busy.remove(name)
            self._sizes.pop(name, None)
            if size:
                self._sizes[name] = size
                os.utime(self._folder / name)
                await self._remove({name} & self._cleared)
            self._cleared.discard(name)

    def _measure_or_remove(self, name: str) -> int:
        """A folder's size. One that is empty or cannot be measured is removed. Blocks."""
        path = self._folder / name
        inodes = set[int]()

        def is_counted(status: os.stat_result) -> bool:
            is_further_link = status.st_ino in inodes
            inodes.add(status.st_ino)
            return is_further_link

        try:
            path.chmod(0o700)
            size = folders.measure([path], ENTRIES_MAX, is_counted)
            forget_deletions(path)  # they would hide files of later images, too
        except folders.Unmeasurable, OSError:
            size = 0
        if not size:
            folders.remove(path)
        return size

    async def clear(self, project: bytes, user: int | None = None) -> None:
        """Empty a project's caches, or only those of one `user`."""
        prefix = _name_project(project) + ("" if user is None else f"-{user}-")
        self._cleared |= {name for name in self._busy if name.startswith(prefix)}
        await self._remove(name for name in self._sizes if name.startswith(prefix))

    async def evict(self, unused_s: float) -> None:
        oldest_s = time.time() - unused_s
        idle = self._sizes.keys() - self._busy
        await self._remove(x for x in idle if (self._folder / x).stat().st_mtime <= oldest_s)

    async def _remove(self, names: Iterable[str]) -> None:
        claimed = set(names) - self._busy
        self._busy |= claimed
        with trio.CancelScope(shield=True):
            for name in claimed:
                await trio.to_thread.run_sync(folders.remove, self._folder / name)
                del self._sizes[name]
                self._busy.remove(name)
