"""Prepares what a command finds at its seller: the project, included files, home and variables."""

import os
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager
from pathlib import Path

import trio

from econode.exec.formats.container_paths import HOME
from econode.exec.formats.manifest import EntryKind, ManifestEntry, count_bytes, is_valid_path
from econode.exec.formats.messages import (
    SHARED_BYTES_MIN,
    SHARED_FILES_MAX,
    STDERR,
    Leftovers,
    Order,
)
from identity.errors import InvalidSchema
from node.exec.folders.checkout import Entries, check_tree
from node.exec.folders.surroundings import create_surroundings
from node.exec.queue.hosted import HostedRun
from node.exec.seller.storage import BuyerStorage, CommandStorage
from node.sandbox import folders
from node.sandbox.containers.image_homes import is_filled
from node.sandbox.containers.spec import BuyerSystem, Mount
from node.sandbox.containers.trees import DiskTree

_IDLE_COPIES_KEPT = 2
_PROBE_TRUSTED_SECONDS = 10.0
"""For so long, the look at a checkout that a probe has caused serves its order."""
_ZONES = b"/usr/share/zoneinfo/"
_to_thread = trio.to_thread.run_sync


class CommandFolders:
    """The folders of one command. Methods raise OSError or InvalidBytes."""

    def __init__(
        self, storage: CommandStorage, space: BuyerStorage, command: HostedRun, order: Order
    ) -> None:
        self._storage = storage
        self._space = space
        self._command = command
        self._order = order
        self.image: Path | None = None
        """The tree of the order's image, once the files are written."""

    async def discard_lost_start(self) -> None:
        """Delete all that an earlier start has written. A crash meanwhile only repeats this."""
        command = self._command
        async with command.collecting:
            checkout, command.checkout = command.checkout, None
            command.record.checkout = ""
            command.record.leftovers = Leftovers()
            command.save()
        if checkout is not None:
            await _to_thread(checkout.discard)
        await _to_thread(folders.remove, command.surroundings)
        # No record says which of the project's caches it had.
        await self._space.caches.clear(self._order.path, self._order.cache)
        if await _to_thread(command.move_output_to_stderr):
            command.append_log(STDERR, b"\n")

    async def write_files(self) -> list[Mount]:
        """Fill the command's checkout. Returns the read-only mounts of the files that it shares."""
        space = self._space
        order = self._order
        async with space.lock:
            record = self._command.record
            entries = dict(await _to_thread(space.read_entries, record.manifests, record.inherited))
            if order.working_folder:
                _require(entries, order.working_folder, EntryKind.FOLDER)
            mounts = await self._share_large_files(entries) if order.is_one_of_many else []
            if order.included or order.image:
                mounts += await self._write_included()
            if self._command.checkout is not None:  # a retry goes on with the files that it wrote
                return mounts
            if space.layout is not None and space.layout.path == order.path:
                space.end_layout()
            checkout = self._command.checkout = space.take_checkout(order.path)
            await _to_thread(checkout.discard_if_changed, _PROBE_TRUSTED_SECONDS)
            missing_bytes = await _to_thread(checkout.count_missing_bytes, entries)
            await self._storage.ensure_free_bytes(space, missing_bytes)
            await _to_thread(checkout.prepare, entries)
        return mounts

    async def _share_large_files(self, entries: dict[bytes, ManifestEntry]) -> list[Mount]:
        """Take the large common files out of `entries`, and return their mounts."""
        space = self._space
        mounts = []
        for entry in (await _to_thread(self._list_large_files, entries))[:SHARED_FILES_MAX]:
            if not space.locate_shared(entry).exists():
                await self._storage.ensure_free_bytes(space, count_bytes(entry.content))
                await _to_thread(space.write_shared_file, entry)
            target = os.fsdecode(self._order.path + b"/" + entry.path)
            mounts.append(Mount(space.locate_shared(entry), target))
            del entries[entry.path]
        if mounts:
            await _to_thread(check_tree, entries)
        return mounts

    def _list_large_files(self, entries: Entries) -> list[ManifestEntry]:
        record = self._command.record
        common = self._space.read_manifest(record.manifests[0])
        common = [*common, *self._space.store.read_manifest(record.inherited)]
        large = (entry for entry in common if count_bytes(entry.recipe) >= SHARED_BYTES_MIN)
        return [entry for entry in dict.fromkeys(large) if entries.get(entry.path) == entry]

    async def _write_included(self) -> list[Mount]:
        space = self._space
        recipe = self._order.included
        entries = await _to_thread(space.read_entries, [recipe])
        if recipe not in space.included:
            await space.trim_included(_IDLE_COPIES_KEPT)
            copy = space.make_checkout()
            missing_bytes = await _to_thread(copy.count_missing_bytes, entries)
            await self._storage.ensure_free_bytes(space, missing_bytes)
            await _to_thread(copy.prepare_or_remove, entries)
            copy.size = missing_bytes  # empty files take room, too
            space.included[recipe] = copy
        if self._order.image:
            _require(entries, self._order.image, EntryKind.FOLDER)
            self.image = space.included[recipe].folder / os.fsdecode(self._order.image)
        mounts = []
        for path, target in self._order.mounts:
            _require(
                entries, path, EntryKind.FILE, EntryKind.FOLDER
            )  # a link would mount this host's files
            if target.startswith(b"~/"):
                target = os.fsencode(HOME) + target[1:]
            source = space.included[recipe].folder / os.fsdecode(path)
            mounts.append(Mount(source, os.fsdecode(target)))
        return mounts

    @asynccontextmanager
    async def lend_surroundings(self, system: BuyerSystem | None) -> AsyncIterator[list[Mount]]:
        """Yield the writable mounts outside the project, and collect their files afterwards."""
        order = self._order
        image = DiskTree(self.image) if self.image else system and system.image_tree
        home = os.path.normpath(order.account.home) if order.account else None

        def is_taken(folder: str) -> bool:
            return folder == home or bool(image and is_filled(image, folder))

        try:
            mounts = create_surroundings(self._command.surroundings, order.path, is_taken)
            caches = self._space.caches
            async with caches.lend(order.path, order.cache, is_empty=order.is_checked) as cache:
                yield [*mounts, Mount(cache, f"{HOME}/.cache")]
        finally:
            with trio.CancelScope(shield=True):
                await _to_thread(self._space.collect_leftovers, self._command)


def _require(entries: Entries, path: bytes, *kinds: EntryKind) -> None:
    if path not in entries or entries[path].kind not in kinds:
        raise InvalidSchema(f"the order names {path[:80]!r}, which its manifest lacks")


def list_variables(order: Order, has_network: bool) -> dict[str, str]:
    """The buyer's variables, adapted to this machine."""
    variables = {os.fsdecode(name): os.fsdecode(value) for name, value in order.variables.items()}
    zone = order.variables.get(b"TZ", b"")
    if order.zone_rule and not (is_valid_path(zone) and os.path.isfile(_ZONES + zone)):
        variables["TZ"] = order.zone_rule
    if not has_network:  # else Hugging Face retries for minutes, at the buyer's cost
        variables.setdefault("HF_HUB_OFFLINE", "1")
    return variables
