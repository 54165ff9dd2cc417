"""Keeps the chunks of large uploads and results in plain files, which `chunk_store` indexes.

SQLite would write each byte twice, in small pages. A pack is only ever appended to, by the process
that has created it. A checksum notices damage on the disk at a tenth of SHA-256's cost.
"""

import os
import secrets
import zlib
from collections.abc import Collection, Sequence
from contextlib import suppress
from itertools import accumulate
from pathlib import Path
from typing import NamedTuple

from econode.machine.syncing import begin_sync, sync_path

PACK_BYTES = 32 << 20
"""Deleting one chunk rewrites the rest of its pack, so packs stay about this small."""


class Place(NamedTuple):
    pack: str
    offset: int
    checksum: int


class PackFiles:
    """Not thread-safe, except `count_bytes`. Methods raise OSError."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._open_pack = ""
        self._unsynced: set[str] = set()
        self._total_bytes: int | None = None

    @property
    def has_open_pack(self) -> bool:
        """Whether the latest pack takes further chunks."""
        return bool(self._open_pack)

    def measure(self) -> dict[str, int]:
        """The size of each pack."""
        with suppress(FileNotFoundError), os.scandir(self._folder) as entries:
            return {entry.name: entry.stat().st_size for entry in entries}
        return {}

    def count_bytes(self) -> int:
        if (total := self._total_bytes) is None:
            total = self._total_bytes = sum(self.measure().values())
        return total

    def append(self, chunks: Sequence[bytes]) -> list[Place]:
        total = self.count_bytes()
        self._total_bytes = None  # a failure may leave a part
        self._folder.mkdir(exist_ok=True)
        pack = self._open_pack or secrets.token_hex(8)
        self._unsynced.add(pack)
        with (self._folder / pack).open("ab") as file:
            *offsets, end = accumulate(map(len, chunks), initial=file.tell())
            file.writelines(chunks)
            begin_sync(file.fileno(), offsets[0])
        self._open_pack = pack if end < PACK_BYTES else ""
        self._total_bytes = total + end - offsets[0]
        return [Place(pack, x, zlib.crc32(y)) for x, y in zip(offsets, chunks, strict=True)]

    def read(self, places: Sequence[Place], sizes: Sequence[int]) -> list[bytes | None]:
        """None stands for a chunk that is damaged or gone."""
        descriptors: dict[str, int] = {}
        chunks: list[bytes | None] = [None] * len(places)
        try:
            for index, ((pack, offset, checksum), size) in enumerate(
                zip(places, sizes, strict=True)
            ):
                with suppress(FileNotFoundError):
                    if pack not in descriptors:
                        descriptors[pack] = os.open(self._folder / pack, os.O_RDONLY)
                    chunk = os.pread(descriptors[pack], size, offset)
                    if len(chunk) == size and zlib.crc32(chunk) == checksum:
                        chunks[index] = chunk
        finally:
            for descriptor in descriptors.values():
                os.close(descriptor)
        return chunks

    def sync(self) -> None:
        for pack in self._unsynced:
            with suppress(FileNotFoundError):
                sync_path(self._folder / pack)
        if self._unsynced:
            sync_path(self._folder)
            sync_path(self._folder.parent)
        self._unsynced.clear()

    def begin_new_pack(self) -> None:
        self._open_pack = ""

    def remove(self, packs: Collection[str]) -> None:
        for pack in packs:
            (self._folder / pack).unlink(missing_ok=True)
        self._total_bytes = None
