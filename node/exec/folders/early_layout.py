"""Writes a project's files into its idle checkout as their chunks arrive, before any order.

This only saves time: `Checkout.prepare` later writes what is missing, and removes what is wrong.
"""

from collections import deque
from collections.abc import Iterable, Mapping
from itertools import compress, groupby
from pathlib import Path

from econode.exec.folders.chunking import batch_keys
from econode.exec.formats.manifest import (
    ENTRIES_MAX,
    KEY_BYTES,
    ManifestEntry,
    count_bytes,
    split_keys,
)
from node.exec.folders.checkout import BYTES_PER_ENTRY, Checkout
from node.exec.folders.chunk_store import ChunkStore

_BATCHES_PER_TURN = 4
"""A turn delays the response to an upload's message, so it must be short."""
_MEMORY_BYTES_MAX = 32 << 20
"""For the awaited files. A manifest that repeats one key is tiny on the wire."""
_MEMORY_BYTES_PER_KEY = 160


class EarlyLayout:
    """The files that are awaited for the project at `path`, in order. Methods block.

    A file that arrives in several turns grows in the `draft`, so the checkout has only whole ones.
    """

    def __init__(self, path: bytes, store: ChunkStore, draft: Path) -> None:
        self.path = path
        self._store = store
        self._draft = draft
        self._awaited = deque[tuple[ManifestEntry, bytes]]()
        self._drafted_keys = self._memory_bytes = 0
        self.reserved_bytes = 0
        """The room that the awaited files will take, and the draft."""

    def expect(self, checkout: Checkout, entries: Iterable[ManifestEntry], bytes_max: int) -> None:
        """Await the first of these files that the checkout lacks, as far as they fit."""
        for entry in entries:
            if entry.recipe and not checkout.has(entry):
                size, memory_bytes = _measure(entry), self._memory_bytes + _measure_memory(entry)
                if size > bytes_max or memory_bytes > _MEMORY_BYTES_MAX:
                    return
                self._memory_bytes = memory_bytes
                bytes_max -= size
                self.reserved_bytes += size
                self._awaited.extend((entry, key) for key in split_keys(entry.content))

    def advance(self, checkout: Checkout, arrived: Mapping[bytes, bytes]) -> None:
        """Write up to the first chunk that is missing. Raises OSError."""
        for _ in range(_BATCHES_PER_TURN):
            keys = next(batch_keys(key for _, key in self._awaited), [])
            others = [key for key in keys if key not in arrived]
            lacking = next(compress(others, self._store.flag_lacking(others)), None)
            ready = keys[: keys.index(lacking)] if lacking else keys
            stored = [key for key in ready if key not in arrived]
            chunks = {**arrived, **dict(zip(stored, self._store.get(stored), strict=True))}
            pieces = [self._awaited.popleft() for _ in ready]
            for _, own in groupby(pieces, key=lambda piece: id(piece[0])):
                entries, own_keys = zip(*own, strict=True)
                self._write(checkout, entries[0], [chunks[key] for key in own_keys])
            if lacking or not self._awaited:
                return

    def _write(self, checkout: Checkout, entry: ManifestEntry, chunks: list[bytes]) -> None:
        if checkout.count_entries() >= ENTRIES_MAX:
            raise OSError(0, "the folder has more files than any project")
        count = len(entry.content) // KEY_BYTES
        if len(chunks) == count:
            checkout.add_file(entry, iter(chunks))
        else:
            with self._draft.open("ab" if self._drafted_keys else "wb") as file:
                file.writelines(chunks)
            self._drafted_keys += len(chunks)
            if self._drafted_keys < count:
                return
            self._drafted_keys = 0
            checkout.add_file(entry, self._draft)
        self.reserved_bytes -= _measure(entry)
        self._memory_bytes -= _measure_memory(entry)

    def close(self) -> None:
        self._draft.unlink(missing_ok=True)


def _measure(entry: ManifestEntry) -> int:
    """Each folder above the file may be new, too."""
    return count_bytes(entry.content) + BYTES_PER_ENTRY * (1 + entry.path.count(b"/"))


def _measure_memory(entry: ManifestEntry) -> int:
    return len(entry.path) + _MEMORY_BYTES_PER_KEY * (1 + len(entry.content) // KEY_BYTES)
