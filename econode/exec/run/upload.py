"""Sends new files to their seller while the scan still reads others.

It never slows the scan: what the line cannot take at once is left to `transfer.upload`. That also
finds whatever has not arrived, and reports any failure.
"""

import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from itertools import compress
from queue import SimpleQueue

from econode.exec.link import Seller
from econode.exec.transfer import compress_all
from econode.formats.commands import messages
from econode.formats.commands.manifest import Entry, encode_manifest
from econode.formats.commands.messages import BATCH_BYTES, Chunks, Done, Expect, Lacking
from econode.problem import Problem

_WAITING_BATCHES_MAX = 4
_QUESTIONS_AT_ONCE = 4
_BYTES_PER_ITEM = 128
"""The overhead counted for each key and file, so that tiny files also fill a batch."""
_RECIPE_BYTES_MAX = 64 << 10


@dataclass
class _Batch:
    chunks: dict[bytes, bytes] = field(default_factory=dict)
    files: list[Entry] = field(default_factory=list)
    size: int = 0


class EarlyUpload:
    """A `scanning.Recipient`. It calls `on_start` before the first byte leaves.

    Less than a batch is never sent, since a small change goes with its offer in one round trip.
    """

    def __init__(self, seller: Seller, root: bytes, on_start: Callable[[], object]) -> None:
        self._seller = seller.with_timeout(0)
        self._root = root
        self._on_start = on_start
        self._batch = _Batch()
        self._waiting = SimpleQueue[_Batch | None]()
        self._thread: threading.Thread | None = None
        self._has_chunks = self._has_gap = False
        """Of the present file: whether any chunk has come, and whether any was left out."""
        self._is_abandoned = False

    def add_chunk(self, key: bytes, chunk: bytes) -> bool:
        self._has_chunks = True
        if self._batch.size >= BATCH_BYTES and not self._hand_over():
            self._has_gap = True
            return False
        self._batch.chunks[key] = chunk
        self._batch.size += len(chunk) + _BYTES_PER_ITEM
        return True

    def end_file(self, entry: Entry | None) -> None:
        is_whole = self._has_chunks and not self._has_gap
        if entry is not None and is_whole and len(entry.content) <= _RECIPE_BYTES_MAX:
            self._batch.files.append(entry)
            self._batch.size += len(entry.path) + len(entry.content) + _BYTES_PER_ITEM
        self._has_chunks = self._has_gap = False

    def _hand_over(self) -> bool:
        if self._waiting.qsize() >= _WAITING_BATCHES_MAX:
            return False
        if self._thread is None:
            self._on_start()
            self._thread = threading.Thread(target=self._send, daemon=True)
            self._thread.start()
        self._waiting.put(self._batch)
        self._batch = _Batch()
        return True

    def end_scan(self) -> None:
        if self._thread is not None:
            self._waiting.put(self._batch)
        self._waiting.put(None)

    def wait(self) -> None:
        """Return once the seller has all that was taken, or has failed."""
        if self._thread is not None:
            self._thread.join()

    def abandon(self) -> None:
        self._is_abandoned = True
        self._waiting.put(None)

    def _send(self) -> None:
        with suppress(Problem):
            deque(self._seller.ask_all(compress_all(self._list_lacking()), Done), maxlen=0)

    def _list_lacking(self) -> Iterator[Chunks]:
        asked = deque[_Batch]()

        def ask() -> Iterator[bytes]:
            while (batch := self._waiting.get()) and not self._is_abandoned:
                asked.append(batch)
                keys, files = b"".join(batch.chunks), encode_manifest(batch.files)
                yield messages.encode(Expect(self._root, keys, files))

        for lacking in self._seller.ask_all(ask(), Lacking, _QUESTIONS_AT_ONCE):
            chunks = list(compress(asked.popleft().chunks.values(), lacking.flags))
            if chunks and not self._is_abandoned:
                yield Chunks(chunks)
