"""Receives buyers' systems, and lends them to their runs.

A part whose files have all arrived is a real folder. Any other is served through FUSE.
"""

import os
import time
from collections import defaultdict
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from functools import partial
from math import inf
from pathlib import Path

import trio
from msgspec.structs import replace

from econode.agents.calling import RunFailed
from econode.exec.formats.manifest import ENTRIES_MAX, check_size, count_bytes
from econode.exec.formats.messages import Done, Order
from econode.exec.formats.system_messages import (
    AwaitReads,
    ListedSystem,
    Reads,
    Stock,
    Stocked,
    Supply,
    SystemFileIndex,
    SystemPart,
    SystemRequest,
)
from identity.errors import InvalidBytes, InvalidSchema
from node.exec.queue.attempt import Attempt
from node.exec.seller.lazy_files import LazyFiles, LazyPart, Wants
from node.exec.seller.storage import BuyerStorage, CommandStorage
from node.exec.system.listing import SystemListing
from node.exec.system.whole_trees import estimate_tree_bytes
from node.home.folder import SCRATCH_NAME
from node.place import NodeContext
from node.sandbox.containers.fuse_trial import find_fuse_obstacle
from node.sandbox.containers.image_homes import try_overlay
from node.sandbox.containers.spec import BuyerSystem, ShownPart

_LONG_POLL_SECONDS = 10.0
_COMPARING_SECONDS = 2.0
"""After this time a `Stock` is answered, so that the buyer can show that work goes on."""
_RETEST_SECONDS = 600.0
_CHANGED = "it has changed at home since it was listed, or holds a secret; run the command again"
_to_thread = trio.to_thread.run_sync


class SystemServer:
    """Methods raise OSError or InvalidBytes."""

    def __init__(self, node: NodeContext) -> None:
        self._home = node.home.path
        self._storage = node.services[CommandStorage]
        self._wants = defaultdict[bytes, dict[bytes, Wants]](dict)
        """By buyer, and then by job, while one of its runs reads lazily."""
        self._news = trio.Event()
        self._fuse_obstacle = ""
        self._tested_at = -inf
        self._testing = trio.Lock()

    async def find_fuse_obstacle(self) -> str:
        """Why runs cannot start before their system has arrived; empty if they can."""
        async with self._testing:
            if trio.current_time() > self._tested_at + _RETEST_SECONDS:
                self._fuse_obstacle = await _to_thread(find_fuse_obstacle, self._home)
                self._tested_at = trio.current_time()
        return self._fuse_obstacle

    async def handle(
        self, buyer: bytes, job: bytes, request: SystemRequest
    ) -> Reads | Stocked | Done:
        if isinstance(request, AwaitReads):
            return await self._await_reads(buyer, job, request.after)
        if buyer not in self._storage.spaces:
            raise InvalidSchema("it has no listing of your system")
        space = self._storage.open_space(buyer)
        if isinstance(request, Stock):
            return await self._stock(space, request.part)
        try:
            await self._store_blocks(space, request)
        except (OSError, InvalidBytes) as error:
            reason = str(getattr(error, "strerror", error))
            self._fail_waiting(buyer, job, [block.file for block in request.blocks], reason)
            raise
        finally:
            self._note_arrivals(buyer)
            self._fail_waiting(buyer, job, list(request.changed), _CHANGED)
        return Done()

    # --- a whole copy -----------------------------------------------------------------------------

    async def _adopt(self, space: BuyerStorage, part: SystemPart) -> SystemListing:
        if not space.systems.has_listing(part):
            check_size(part.listing)
            await self._storage.ensure_free_bytes(space, count_bytes(part.listing))
        return await _to_thread(space.systems.adopt, part)

    async def _stock(self, space: BuyerStorage, part: SystemPart) -> Stocked:
        store = space.systems
        async with space.stocking:
            with store.hold([part.listing_id]):
                listing = await self._adopt(space, part)
                if store.find_tree(listing.id) is None:
                    if (lacking := await self._list_lacking(space, listing, part.target)) is None:
                        return Stocked(is_comparing=True)
                    if lacking:
                        return Stocked(bytes(x in lacking for x in range(len(listing.entries))))
                    await self._write_tree(space, listing, part.target)
                await _to_thread(store.sync)  # the buyer may go away on this word
        return Stocked()

    async def _list_lacking(
        self, space: BuyerStorage, listing: SystemListing, target: bytes
    ) -> set[int] | None:
        """The files that must travel; None if the comparison with this system is unfinished."""
        store = space.systems
        lacking = await _to_thread(list, store.list_lacking(listing))

        def measure() -> int:
            files = store.count_needed_bytes((listing, index) for index in lacking)
            return files + estimate_tree_bytes(listing)

        def compare() -> set[int] | None:
            deadline_s = time.monotonic() + _COMPARING_SECONDS
            for index in lacking:
                if not listing.is_compared[index]:
                    store.obtain(listing, index, target)
                    if time.monotonic() > deadline_s:
                        return None
            return set(store.list_lacking(listing))

        await self._storage.ensure_free_bytes(space, await _to_thread(measure))
        return await _to_thread(compare)

    async def _write_tree(self, space: BuyerStorage, listing: SystemListing, target: bytes) -> Path:
        await self._storage.ensure_free_bytes(space, await _to_thread(estimate_tree_bytes, listing))
        free_bytes = self._storage.count_free_bytes(space)
        return await _to_thread(space.systems.write_tree, listing, target, free_bytes)

    # --- files on demand --------------------------------------------------------------------------

    async def _await_reads(self, buyer: bytes, job: bytes, after: int) -> Reads:
        with trio.move_on_after(_LONG_POLL_SECONDS):
            while True:
                wants = self._wants.get(buyer, {}).get(job)
                if wants and (reads := wants.list_after(after)):
                    return reads
                await self._news.wait()
        return Reads(after)

    def _announce(self) -> None:
        self._news.set()
        self._news = trio.Event()

    async def _store_blocks(self, space: BuyerStorage, supply: Supply) -> None:
        store = space.systems
        files = [block.file for block in supply.blocks]
        async with space.supplying:  # so that two requests never count on the same room
            ids = {file.listing_id for file in files}
            by_id = await _to_thread(lambda: {id_: store.find(id_) for id_ in ids})
            listings = [by_id[file.listing_id] for file in files]
            listed = [(by_id[file.listing_id], file.index) for file in files]
            size = await _to_thread(store.count_needed_bytes, listed)
            await self._storage.ensure_free_bytes(space, size)
            await _to_thread(store.put, supply.blocks, listings)

    def _note_arrivals(self, buyer: bytes) -> None:
        for wants in self._wants.get(buyer, {}).values():
            for run in wants.runs:
                run.note_supply()

    def _fail_waiting(
        self, buyer: bytes, job: bytes, files: list[SystemFileIndex], reason: str
    ) -> None:
        if wants := self._wants.get(buyer, {}).get(job):
            for file in files:
                wants.discard(file)
                for run in wants.runs:
                    run.fail_if_waiting(file, reason)

    # --- runs -------------------------------------------------------------------------------------

    @asynccontextmanager
    async def lend(self, attempt: Attempt, order: Order) -> AsyncIterator[BuyerSystem | None]:
        """Yield an order's system as a container shows it. May raise RunFailed."""
        run, system = attempt.run, order.system
        if system is None:
            yield None
            return
        if system.writable and not await _to_thread(try_overlay, self._home / SCRATCH_NAME):
            run.warn("your own packages are read-only, since this seller cannot mount an overlay")
            system = replace(system, writable=())
        space = self._storage.open_space(run.buyer)
        with space.systems.hold([part.listing_id for part in system.parts]):
            shown, lazy = await self._open_parts(space, system)
            links = {os.fsdecode(path): os.fsdecode(target) for path, target in system.links}
            stayed = list(map(os.fsdecode, system.stayed))
            if not lazy:
                yield BuyerSystem(shown, links, None, stayed)
                return
            if not system.is_attended or await self.find_fuse_obstacle():
                detail = "it no longer has all files of your system or image; run the command again"
                raise RunFailed("crashed", detail)
            jobs = self._wants[run.buyer]
            wants = jobs.setdefault(run.record.job, Wants())
            make_room = partial(self._storage.ensure_free_bytes, space)
            freeze = attempt.set_lacking_file if order.is_detached else None
            files = LazyFiles(run, lazy, space.systems, wants, make_room, self._announce, freeze)
            wants.runs.add(files)
            try:
                yield BuyerSystem(shown, links, files, stayed)
            finally:
                files.server.close()
                wants.runs.remove(files)
                if not wants.runs:
                    del jobs[run.record.job]

    async def _open_parts(
        self, space: BuyerStorage, system: ListedSystem
    ) -> tuple[list[ShownPart], list[LazyPart]]:
        store = space.systems
        shown = []
        lazy = []
        listings: dict[bytes, SystemListing] = {}
        for part in system.parts:
            listing = listings.setdefault(part.listing_id, await self._adopt(space, part))
            if (count := sum(len(x.entries) for x in listings.values())) > ENTRIES_MAX:
                raise InvalidSchema(f"expected at most {ENTRIES_MAX:,} files, got {count:,}")
            tree = store.find_tree(listing.id)
            if tree is None and await _to_thread(next, store.list_lacking(listing), None) is None:
                tree = await self._write_tree(space, listing, part.target)
            is_writable = part.target in system.writable
            shown.append(ShownPart(os.fsdecode(part.target), listing, tree, is_writable))
            if tree is None:
                lazy.append(LazyPart(listing, part.target))
        return shown, lazy
