"""Sends a job's files to its sellers, and begins with that while the scan still reads them."""

import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial
from itertools import compress
from queue import SimpleQueue
from typing import TYPE_CHECKING

import msgspec

from econode.exec import transfer
from econode.exec.describe.options import Options
from econode.exec.display import Display
from econode.exec.formats import messages
from econode.exec.formats.manifest import ManifestEntry, encode_manifest
from econode.exec.formats.messages import BATCH_BYTES, Chunks, Done, Expect, Forget, Lacking
from econode.exec.link import SellerLink
from econode.exec.pack.environment import SystemFiles
from econode.exec.pack.payload import SellerPayload
from econode.problem import Problem

if TYPE_CHECKING:
    from econode.exec.pack.system_supply import SystemSupplier

_WAITING_BATCHES_MAX = 4
_QUESTIONS_AT_ONCE = 4
_BYTES_PER_ITEM = 128
"""The overhead counted for each key and file, so that tiny files also fill a batch."""
_RECIPE_BYTES_MAX = 64 << 10


class UploadedPayload(msgspec.Struct, frozen=True):
    """A payload at its seller, with the recipes of its two manifests."""

    payload: SellerPayload
    manifest: bytes
    included: bytes


class Uploader:
    """The uploads of one job. Methods raise Problem or OSError.

    They raise FileChanged if a file has changed since the scan.
    """

    def __init__(self, options: Options, display: Display) -> None:
        self._options = options
        self._display = display
        self._early: EarlyUpload | None = None
        self.suppliers: dict[str, SystemSupplier] = {}
        """One for each seller that gets files on demand."""

    def close(self) -> None:
        self.stop_supplying()
        if self._early is not None:
            self._early.abandon()

    def begin_early(
        self, seller: SellerLink, root: bytes, on_start: Callable[[], object]
    ) -> "EarlyUpload":
        self._early = EarlyUpload(seller, root, on_start)
        return self._early

    def await_early(self) -> None:
        if self._early is not None:
            self._early.wait()
            self._early = None

    def upload(self, payload: SellerPayload) -> UploadedPayload:
        """Send all of a single command's payload."""
        shipment, seller = payload.shipment, payload.candidate.seller
        included = self.upload_surroundings(payload, seller)
        history = shipment.project.history
        source = shipment.open_unhashed_chunks
        entries, root = shipment.entries.values(), shipment.scope.root
        manifest = transfer.upload(seller, entries, source, self._display, history, root)
        return UploadedPayload(payload, manifest, included)

    def upload_surroundings(
        self, payload: SellerPayload, seller: SellerLink, host: SellerLink | None = None
    ) -> bytes:
        """Clear the seller's cache if asked, and send the included files. Returns their recipe.

        With a `host`, that gets the files in the seller's place.
        """
        self.await_early()
        shipment, environment = payload.shipment, payload.environment
        if self._options.has_fresh_cache:
            seller.ask(Forget(shipment.scope.root, is_cache_only=True), Done)
        included = [*shipment.scan.list_included(), *environment.entries.values()]
        source = partial(shipment.open_included_chunks, further_locations=environment.locations)
        recipe = transfer.upload(host or seller, included, source, self._display)
        if environment.system_files is not None:
            self._send_system(seller, environment.system_files)
        return recipe

    def _send_system(self, seller: SellerLink, files: SystemFiles) -> None:
        """Send the whole copy, or begin to supply files on demand. The seller has the listings."""
        from econode.exec.pack import system_supply  # slow to import

        if files.whole_copy_reason:
            system_supply.send_whole_copy(seller, files, self._display)
        elif seller.peer not in self.suppliers:
            self.suppliers[seller.peer] = system_supply.SystemSupplier(
                seller, files.parts, self._display
            )
            self.suppliers[seller.peer].start()

    def stop_supplying(self) -> None:
        """End the sellers' access to a system or image, since their runs are over."""
        while self.suppliers:
            self.suppliers.popitem()[1].stop()


@dataclass
class _Batch:
    chunks: dict[bytes, bytes] = field(default_factory=dict)
    files: list[ManifestEntry] = field(default_factory=list)
    size: int = 0


class EarlyUpload:
    """Sends new files as a `scanning.Recipient`. It calls `on_start` before the first byte leaves.

    It never slows the scan: what the line cannot take at once is left to `transfer.upload`. That
    also finds whatever has not arrived, and reports any failure.

    Less than a batch is never sent, since a small change goes with its offer in one round trip.
    """

    def __init__(self, seller: SellerLink, root: bytes, on_start: Callable[[], object]) -> None:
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

    def end_file(self, entry: ManifestEntry | None) -> None:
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
        requests = transfer.compress_all(self._list_lacking())
        with suppress(Problem):
            deque(self._seller.ask_all(requests, Done), maxlen=0)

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
