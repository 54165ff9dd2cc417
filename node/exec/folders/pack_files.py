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


class PackPosition(NamedTuple):
    pack: str
    offset: int
    checksum: int


class PackFiles:
    """Not thread-safe, except `total_bytes`. Methods raise OSError."""

    def __init__(self, folder: Path) -> None:
        self._folder = folder
        self._open_pack = ""
        self.total_bytes = 0
        with suppress(OSError):  # the first use reports it
            self.total_bytes = sum(self.measure().values())

    def measure(self) -> dict[str, int]:
        """The size of each pack."""
        with suppress(FileNotFoundError), os.scandir(self._folder) as entries:
            return {entry.name: entry.stat().st_size for entry in entries}
        return {}

    def append(self, chunks: Sequence[bytes]) -> list[PackPosition]:
        """Add the chunks to one pack. A failure leaves none of them."""
        self._folder.mkdir(exist_ok=True)
        pack = self._open_pack or secrets.token_hex(8)
        path = self._folder / pack
        path.touch()
        *offsets, end = accumulate(map(len, chunks), initial=path.stat().st_size)
        try:
            with path.open("ab") as file:
                file.writelines(chunks)
                begin_sync(file.fileno(), offsets[0])
        except OSError:
            os.truncate(path, offsets[0])
            raise
        self._open_pack = pack if end < PACK_BYTES else ""
        self.total_bytes += end - offsets[0]
        return [PackPosition(pack, x, zlib.crc32(y)) for x, y in zip(offsets, chunks, strict=True)]

    def read(self, places: Sequence[PackPosition], sizes: Sequence[int]) -> list[bytes | None]:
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

    def sync(self, packs: Collection[str]) -> None:
        for path in (*(self._folder / pack for pack in packs), self._folder, self._folder.parent):
            with suppress(FileNotFoundError):
                sync_path(path)

    def begin_new_pack(self) -> None:
        self._open_pack = ""

    def remove(self, packs: Collection[str]) -> None:
        for pack in packs:
            (self._folder / pack).unlink(missing_ok=True)
        self.total_bytes = sum(self.measure().values())
