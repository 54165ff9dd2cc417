"""Takes a buyer's uploads, and readies the project's checkout while they are under way."""

from collections.abc import Mapping, Sequence
from contextlib import suppress

import trio

from econode.exec.formats import manifest
from econode.exec.formats.manifest import ManifestEntry
from econode.exec.formats.messages import BATCH_BYTES, Chunks, Done, Expect, Lacking, Offer
from node.exec.folders.early_layout import EarlyLayout
from node.exec.seller.storage import BuyerStorage, CommandStorage
from node.place import NodeContext

_OFFERS_KEPT = 64
_EXPECTED_BYTES_MAX = 4 * BATCH_BYTES
_EARLY_BYTES_MIN = 2 * BATCH_BYTES
"""A smaller upload is over before writing its files could save time."""
_VERIFIED_ENTRIES_MIN = 1_000
_VERIFIED_SECONDS = 1.0
"""A command sends several probes at once, and one look serves all."""
_PROBES_WAITING_MAX = 8
_to_thread = trio.to_thread.run_sync


class UploadServer:
    """Methods raise OSError or InvalidBytes."""

    def __init__(self, node: NodeContext) -> None:
        self._storage = node.services[CommandStorage]
        self._to_verify, self._probed = trio.open_memory_channel[tuple[BuyerStorage, bytes]](
            _PROBES_WAITING_MAX
        )

    async def handle(self, buyer: bytes, request: Offer | Expect | Chunks) -> Lacking | Done:
        space = self._storage.open_space(buyer)
        async with space.lock:
            if isinstance(request, Expect):
                return await self._expect(space, request)
            arrived = await self._storage.store_chunks(space, request.chunks)
            if isinstance(request, Offer):
                return await self._take_offer(space, request)
            if space.layout is not None:
                await self._write_files(space, space.layout, arrived)
            return Done()

    async def _expect(self, space: BuyerStorage, request: Expect) -> Lacking:
        if manifest.count_bytes(request.keys) > _EXPECTED_BYTES_MAX:
            raise OSError(0, f"it is asked about more than {_EXPECTED_BYTES_MAX:,} bytes")
        files = await _to_thread(manifest.decode_manifest, request.files)
        flags = await _to_thread(space.store.flag_lacking, manifest.split_keys(request.keys))
        if files:
            layout = space.layout
            if layout is None or layout.path != request.path:
                layout = space.begin_layout(request.path)
            await self._await_files(space, layout, files, _EXPECTED_BYTES_MAX)
        return Lacking(True, flags)

    async def _take_offer(self, space: BuyerStorage, offer: Offer) -> Lacking:
        manifest.check_size(offer.manifest)
        space.offered = (*space.offered[-_OFFERS_KEPT:], offer.manifest)
        space.end_layout()
        store = space.store
        lacking, size = await _to_thread(store.list_lacking, offer.manifest, space.read_manifest)
        await self._storage.ensure_free_bytes(space, 2 * size)  # stored, and copied for the run
        if offer.path and lacking.of_files and size >= _EARLY_BYTES_MIN:
            files = await _to_thread(space.read_manifest, offer.manifest)
            await self._await_files(space, space.begin_layout(offer.path), files, size)
        return lacking

    async def _await_files(
        self,
        space: BuyerStorage,
        layout: EarlyLayout,
        files: Sequence[ManifestEntry],
        coming_bytes: int,
    ) -> None:
        free_bytes = self._storage.count_free_bytes(space) - coming_bytes
        async with space.borrow_checkout(layout.path) as checkout:
            await _to_thread(layout.expect, checkout, files, free_bytes)

    async def _write_files(
        self, space: BuyerStorage, layout: EarlyLayout, arrived: Mapping[bytes, bytes]
    ) -> None:
        if not self._storage.count_free_bytes(space):  # something else has taken the reserved room
            space.end_layout()
            return
        async with space.borrow_checkout(layout.path) as checkout:
            try:
                await _to_thread(layout.advance, checkout, arrived)
            except OSError:  # the order begins anew, and reports the cause if that fails too
                space.end_layout()
                await _to_thread(checkout.discard)

    def note_probe(self, buyer: bytes, path: bytes) -> None:
        """An order is likely to follow, so look at its checkout while the buyer scans."""
        if (space := self._storage.spaces.get(buyer)) is not None:
            with suppress(trio.WouldBlock):
                self._to_verify.send_nowait((space, path))

    async def run(self) -> None:
        async for space, path in self._probed:
            if space.lock.locked():  # waiting for one buyer would hold up the others
                continue
            async with space.lock:
                idle = next((y for x, y in reversed(space.idle_checkouts) if x == path), None)
                is_large = idle is not None and idle.count_entries() >= _VERIFIED_ENTRIES_MIN
                if is_large:
                    async with space.borrow_checkout(path) as checkout:
                        await _to_thread(checkout.discard_if_changed, _VERIFIED_SECONDS)
