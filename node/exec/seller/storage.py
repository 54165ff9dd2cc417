"""Keeps buyers' folders, commands and results on a seller's disk, within the owner's quota.

Each buyer has a space of its own. Results that were not fetched stay for two weeks; all else is a
cache.
"""

import errno
import os
import secrets
import shutil
import time
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import asynccontextmanager, suppress
from functools import partial
from math import inf
from pathlib import Path

import msgspec
import trio
from msgspec.structs import replace

from econode.exec.folders.chunking import choose_enclosed, write_file
from econode.exec.formats.manifest import (
    ManifestEntry,
    count_bytes,
    list_keys,
    make_key,
    split_keys,
)
from econode.exec.formats.messages import (
    ENCLOSED_BYTES_MAX,
    LEFTOVER_NAMES_MAX,
    STDERR,
    FilePiece,
    Leftovers,
)
from econode.exec.formats.queue_messages import WAITING_MAX
from econode.exec.formats.states import RunState
from econode.exec.formats.system_messages import LISTINGS_FOLDER
from identity.errors import InvalidBytes
from node.calls.kept_results import RETENTION_MS, STORED_RETENTION_MS
from node.exec.folders.checkout import Checkout, Entries, check_tree, read_chunks
from node.exec.folders.chunk_store import ChunkStore, NewerStore
from node.exec.folders.early_layout import EarlyLayout
from node.exec.folders.surroundings import collect_leftovers
from node.exec.queue.hosted import BuyerRuns, HostedRun
from node.exec.queue.selling import HostedSales
from node.exec.queue.store import RunStore
from node.exec.seller.caches import HomeCaches
from node.exec.system.store import SystemStore
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.sandbox import folders
from node.sandbox.containers.spec import get_container_uid_gid
from protocols.exec.chains import lay_over

COMMANDS_MAX = 2 * WAITING_MAX
"""The most commands that are kept for one buyer."""
_RESERVE_BYTES = 1 << 30
_OUTPUT_BYTES_MIN = 8 << 30
"""Idle systems make way if a run would have less room than this."""
_SWEEP_SECONDS = 3_600.0
_RECENT_SECONDS = 60.0
_SYSTEM_KEPT_SECONDS = 30 * 86_400
"""Longer than other cached files, since a system can take a home line an hour."""
_IDLE_CHECKOUTS_MIN = 4
_DRAFT = "draft"
_to_thread = trio.to_thread.run_sync


class BuyerStorage:
    """One buyer's files. `lock` makes its requests that use much disk or memory take turns."""

    def __init__(
        self, folder: Path, commands: BuyerRuns, list_awaited: Callable[[], set[bytes]] = set
    ) -> None:
        self.folder = folder
        self._list_awaited = list_awaited
        for name in ("runs", "checkouts", "shared", "caches"):
            (folder / name).mkdir(parents=True, exist_ok=True)
        self.store = ChunkStore(folder / "chunks.sqlite3")
        self.commands = commands
        self.idle_checkouts: list[tuple[bytes, Checkout]] = []
        """Unused checkouts with the buyer's paths of them, the oldest first."""
        self.layout: EarlyLayout | None = None
        self.included: dict[bytes, Checkout] = {}
        """Read-only copies of included files, which commands share, by their manifests' recipes."""
        self.caches = HomeCaches(folder / "caches")
        self.systems = SystemStore(folder / "systems-1", self.store.get)
        self.stocking = trio.Lock()
        self.supplying = trio.Lock()
        self.lock = trio.Lock()
        self.accepting = trio.Lock()
        self._forgetting = trio.Lock()
        """A repeated request must not report a deletion that is still under way."""
        self.offered: tuple[bytes, ...] = ()
        """The latest manifests that the buyer has begun to send."""
        self.last_used_at = time.time()
        self.shared_bytes = 0
        self._cached_manifest: tuple[bytes, list[ManifestEntry]] = b"", []
        self._cached_tree: tuple[tuple[bytes, ...], Entries] = (), {}

    def load(self) -> None:
        """Open the files of the restored commands, and delete those that none needs. Blocks."""
        known = {command.folder for command in self.commands.values()}
        for folder in set((self.folder / "runs").iterdir()) - known:
            folders.remove(folder)
        for command in self.commands.values():
            if command.record.checkout:
                command.checkout = self._open_checkout(command.record.checkout)
                with suppress(OSError):  # `collect` reports it
                    command.checkout.update_size()
                    command.trim_log()
            self.collect_leftovers(command)
        needed = {command.record.checkout for command in self.commands.values()}
        for folder in (self.folder / "checkouts").iterdir():
            if folder.name not in needed:
                folders.remove(folder)
        folders.empty(self.folder / "shared")
        (self.folder / _DRAFT).unlink(missing_ok=True)
        self.caches.load()
        self.systems.load()

    def count_bytes(self) -> int:
        checkouts = [checkout for _, checkout in self.idle_checkouts]
        checkouts += [x.checkout for x in list(self.commands.with_checkout) if x.checkout]
        checkouts += self.included.values()
        streams = self.commands.stream_bytes
        copies = sum(checkout.size for checkout in checkouts) + self.shared_bytes
        copies += self.layout.reserved_bytes if self.layout else 0
        stores = (self.store, self.caches, self.systems)
        return sum(store.count_bytes() for store in stores) + copies + streams

    def read_manifest(self, recipe: bytes) -> list[ManifestEntry]:
        """Blocks. Raises OSError or InvalidBytes."""
        cached_recipe, entries = self._cached_manifest
        if recipe != cached_recipe:
            entries = self.store.read_manifest(recipe)
            # A much smaller manifest is cheap to read again, and must not displace a large one.
            if 2 * count_bytes(recipe) >= count_bytes(cached_recipe):
                self._cached_manifest = recipe, entries
        return entries

    def read_entries(self, manifests: Sequence[bytes], inherited: bytes = b"") -> Entries:
        """The union of the manifests, after the `inherited` changes. Blocks.

        Raises OSError or InvalidBytes.
        """
        cached_manifests, entries = self._cached_tree
        if cached_manifests == (*manifests, inherited):
            return entries
        entries = {
            entry.path: entry for recipe in manifests for entry in self.read_manifest(recipe)
        }
        if inherited:
            entries = lay_over(entries, self.store.read_manifest(inherited))
        check_tree(entries)
        self._cached_tree = (*manifests, inherited), entries
        return entries

    async def read_if_small(self, recipe: bytes) -> list[bytes]:
        """The chunks of a manifest if they fit into a response, and likewise of its files."""

        def read() -> list[bytes]:
            file_keys = list_keys(self.store.read_manifest(recipe))
            return self.store.get(choose_enclosed(split_keys(recipe), file_keys))

        with suppress(OSError, InvalidBytes):  # the buyer then asks, and gets the cause
            return await _to_thread(read) if count_bytes(recipe) <= ENCLOSED_BYTES_MAX else []
        return []

    def tidy_after(self, command: HostedRun) -> None:
        """Account for an ended command whose changes were not collected. Blocks."""
        if command.checkout is not None and command.record.checkout:
            command.checkout.update_size()
        elif command.checkout is not None:  # it was never complete
            folders.remove(command.checkout.folder)
            command.checkout = None

    def collect_leftovers(self, command: HostedRun) -> None:
        """Store what an ended command has written outside its project. Blocks."""
        if not command.surroundings.exists():
            return
        record = command.record
        try:
            record.leftovers = collect_leftovers(command.surroundings, record.path, self.store)
        except NewerStore:
            return  # the files stay, for the release that can store them
        except OSError as error:
            loss = f"any files outside the project ({error.strerror})"
            record.leftovers = Leftovers(lost=(loss.encode(),))
        folders.remove(command.surroundings)

    def take_checkout(self, path: bytes) -> Checkout:
        for index in reversed(range(len(self.idle_checkouts))):
            idle_path, checkout = self.idle_checkouts[index]
            if idle_path == path:
                del self.idle_checkouts[index]
                return checkout
        return self.make_checkout()

    @asynccontextmanager
    async def borrow_checkout(self, path: bytes) -> AsyncIterator[Checkout]:
        """Yield a project's idle checkout, which nothing evicts meanwhile. Needs the lock."""
        checkout = self.take_checkout(path)
        try:
            yield checkout
        finally:
            self.idle_checkouts.append((path, checkout))
        await self.trim_idle_checkouts()

    def begin_layout(self, path: bytes) -> EarlyLayout:
        self.end_layout()
        self.layout = EarlyLayout(path, self.store, self.folder / _DRAFT)
        return self.layout

    def end_layout(self) -> None:
        if self.layout is not None:
            self.layout.close()
            self.layout = None

    def make_checkout(self) -> Checkout:
        return self._open_checkout(secrets.token_hex(8))

    def _open_checkout(self, name: str) -> Checkout:
        return Checkout(self.folder / "checkouts" / name, self.store, get_container_uid_gid())

    def locate_shared(self, entry: ManifestEntry) -> Path:
        return self.folder / "shared" / make_key(msgspec.msgpack.encode(entry)).hex()

    def write_shared_file(self, entry: ManifestEntry) -> None:
        """Write the one copy of a file that many commands read. Blocks; the caller has the lock."""
        path = self.locate_shared(entry)
        draft = path.with_suffix(".new")
        try:
            write_file(
                os.fsencode(draft),
                entry,
                read_chunks(self.store.get, [entry]),
                get_container_uid_gid(),
            )
            draft.rename(path)
        finally:
            draft.unlink(missing_ok=True)
        self.shared_bytes += count_bytes(entry.content)

    async def drop_commands(self, *, fetched_too: bool) -> None:
        oldest_ms = read_clock_ms() - STORED_RETENTION_MS
        awaited = self._list_awaited()
        for id_, command in list(self.commands.items()):
            if command.record.job in awaited:
                continue
            is_old = command.record.ended_ms < oldest_ms and command.call is None
            # A buyer that has crashed asks again whether a run was withdrawn.
            may_be_asked = command.call is not None and command.is_withdrawn
            is_fetched = command.state is RunState.RELEASED and not may_be_asked
            if command.state.is_over and (is_old or (fetched_too and is_fetched)):
                await self._drop_command(id_)

    async def _drop_command(self, id_: bytes) -> None:
        for folder in self._detach_command(id_):
            await _to_thread(folders.remove, folder)

    def _detach_command(self, id_: bytes) -> list[Path]:
        """Delete a command's record. Returns its folders, which the caller removes."""
        if (command := self.commands.remove(id_)) is None:
            return []
        command.delete_record()
        return [command.folder, *([command.checkout.folder] if command.checkout else [])]

    async def forget(self, path: bytes) -> bool:
        """Delete all of one project. False if that must be repeated, as files are being stored.

        Removing folders can take minutes, so the buyer's other commands get the lock meanwhile.
        """
        async with self._forgetting:
            async with self.lock:
                unused = self._detach_project(path)
            for folder in unused:
                await _to_thread(folders.remove, folder)
            await self.caches.clear(path)
            await self.trim_included(0)
            async with self.lock:
                self._drop_shared()
                # Chunks belong to no project, so all go that no other project's command names.
                records = [command.record for command in self.commands.values()]
                needed = self._list_needed().union(*(x.list_inputs() for x in records))
                await _to_thread(self._evict_systems, inf, {x.included for x in records})
                return await _to_thread(self.store.evict, inf, needed)

    def _detach_project(self, path: bytes) -> list[Path]:
        """Give up a project's commands and all idle checkouts, and return their folders."""
        own = {id_: x for id_, x in self.commands.items() if x.record.path == path}
        if not all(command.state.is_over for command in own.values()):
            raise OSError(0, "a command of this project still runs; wait for it, or cancel it")
        recipes = {recipe for command in own.values() for recipe in command.record.list_inputs()}
        self.offered = tuple(recipe for recipe in self.offered if recipe not in recipes)
        self.end_layout()
        unused = [checkout.folder for _, checkout in self.idle_checkouts]
        self.idle_checkouts.clear()
        return unused + [folder for id_ in own for folder in self._detach_command(id_)]

    async def evict_systems(self, unused_s: float) -> None:
        """Delete the buyer's systems that no command has used for `unused_s`, or still needs."""
        included = {x.record.included for x in self.commands.values() if x.record.outcome is None}
        await _to_thread(self._evict_systems, time.time() - unused_s, included)

    def _evict_systems(self, used_before_s: float, included: set[bytes]) -> None:
        needed = set[bytes]()
        for recipe in included if self.systems.count_bytes() else ():
            with suppress(OSError, InvalidBytes):  # such a command cannot start anyway
                entries = self.store.read_manifest(recipe)
                listings = (x for x in entries if x.path.startswith(LISTINGS_FOLDER + b"/"))
                needed.update(make_key(entry.recipe) for entry in listings)
        self.systems.evict(used_before_s, needed)

    async def trim_idle_checkouts(self) -> None:
        running = sum(other.container is not None for other in list(self.commands.with_checkout))
        await self.trim_checkouts(max(_IDLE_CHECKOUTS_MIN, running))

    async def trim_checkouts(self, count_max: int) -> None:
        while len(self.idle_checkouts) > count_max:
            _, oldest = self.idle_checkouts.pop(0)
            await _to_thread(folders.remove, oldest.folder)

    async def evict(self, unused_s: float) -> None:
        """Delete idle copies of files, and the chunks and caches not used for `unused_s`."""
        await self._drop_copies()
        await self.caches.evict(unused_s)
        await _to_thread(self.store.evict, time.time() - unused_s, self._list_needed())

    async def _drop_copies(self) -> None:
        self.end_layout()
        await self.trim_checkouts(0)
        await self.trim_included(0)
        self._drop_shared()

    def _drop_shared(self) -> None:
        """Delete the files that running commands would share, and the manifests in memory."""
        if all(command.record.outcome for command in self.commands.values()):
            folders.empty(self.folder / "shared")
            self.shared_bytes = 0
        self._cached_manifest = b"", []
        self._cached_tree = (), {}

    async def trim_included(self, count_max: int) -> None:
        """Keep only the newest copies of included files, besides those in use."""
        used = {x.record.included for x in self.commands.values() if x.record.outcome is None}
        idle = [recipe for recipe in reversed(self.included) if recipe not in used]
        with trio.CancelScope(shield=True):
            for copy in [self.included.pop(recipe) for recipe in idle[count_max:]]:
                await _to_thread(folders.remove, copy.folder)

    def _list_needed(self) -> set[bytes]:
        """The manifests of uploads, of results, and of the commands that were not fetched."""
        needed = set(self.offered if time.time() < self.last_used_at + _SWEEP_SECONDS else ())
        for record in (command.record for command in self.commands.values()):
            needed.add(record.leftovers.files)
            if record.outcome and record.outcome.changes:
                needed.add(record.outcome.changes)
            if record.state is not RunState.RELEASED:
                needed.update(record.list_inputs())
        return needed


class CommandStorage:
    """The spaces of all buyers. Methods raise OSError."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._folder = node.services[RunStore].folder
        self.spaces: dict[bytes, BuyerStorage] = {}
        self._warning = ""
        self._last_cleared_at = 0.0

    async def load_spaces(self) -> None:
        for folder in self._folder.glob("[0-9a-f]" * 64):
            try:
                await _to_thread(self.open_space(bytes.fromhex(folder.name)).load)
            except OSError as error:
                self._warning = f"{folder} cannot be read: {error.strerror}; fix or delete it"

    async def run(self) -> None:
        try:
            while True:
                await trio.sleep(_SWEEP_SECONDS)
                for space in list(self.spaces.values()):
                    await space.drop_commands(fetched_too=False)
                    if time.time() > space.last_used_at + _SWEEP_SECONDS / 2:
                        await self._evict(space, RETENTION_MS / 1_000)
                        with suppress(OSError):  # the next command reports it
                            await space.evict_systems(_SYSTEM_KEPT_SECONDS)
        finally:
            for space in self.spaces.values():
                space.store.close()

    async def _evict(self, space: BuyerStorage, unused_s: float) -> None:
        try:
            await space.evict(unused_s)
        except NewerStore as error:
            self._warning = f"{space.folder} cannot be tidied: {error.strerror}"
        except OSError as error:
            remedy = "free some space" if error.errno == errno.ENOSPC else "fix or delete it"
            self._warning = f"{space.folder} cannot be tidied: {error.strerror}; {remedy}"

    def list_warnings(self) -> list[str]:
        damaged = [x.folder for x in self.spaces.values() if x.store.has_found_damage]
        warnings = [f"files in {x} were damaged or deleted; check the disk" for x in damaged]
        return [self._warning, *warnings] if self._warning else warnings

    def open_space(self, buyer: bytes) -> BuyerStorage:
        if buyer not in self.spaces:
            self._folder.mkdir(mode=0o700, exist_ok=True)
            sales = self._node.services[HostedSales]
            list_awaited = partial(sales.list_awaited_jobs, buyer)
            self.spaces[buyer] = BuyerStorage(
                self._folder / buyer.hex(), sales.runs[buyer], list_awaited
            )
        self.spaces[buyer].last_used_at = time.time()
        return self.spaces[buyer]

    def count_free_bytes(self, space: BuyerStorage) -> int:
        quota = self._node.config.storage.command_bytes_max
        used = {other: other.count_bytes() for other in self.spaces.values()}
        awaited = sum(other.layout.reserved_bytes for other in used if other.layout is not None)
        free = shutil.disk_usage(self._folder).free - _RESERVE_BYTES - awaited
        buyer_quota = quota // 2
        return max(0, min(buyer_quota - used[space], quota - sum(used.values()), free))

    def count_room_bytes(self) -> int:
        """The most that one buyer could store, if all else were deleted."""
        self._folder.mkdir(mode=0o700, exist_ok=True)
        used = sum(space.count_bytes() for space in self.spaces.values())
        free = shutil.disk_usage(self._folder).free - _RESERVE_BYTES
        return max(0, min(self._node.config.storage.command_bytes_max // 2, free + used))

    async def clear_for_outputs(self, space: BuyerStorage) -> int:
        """Delete cached files if they take most of the quota, and return the free bytes."""
        spaces = self.spaces.values()
        cached = sum(other.count_bytes() - other.systems.count_bytes() for other in spaces)
        least = min(_OUTPUT_BYTES_MIN, sum(other.systems.count_bytes() for other in spaces))
        if (
            self.count_free_bytes(space) < max(cached, least)
            and time.time() > self._last_cleared_at + _RECENT_SECONDS
        ):
            self._last_cleared_at = time.time()
            await self._evict_until(space, cached)
            await self._evict_systems_until(space, least)
        return self.count_free_bytes(space)

    async def _evict_systems_until(self, space: BuyerStorage, size: int) -> None:
        """This comes last, since a system is slow to send again."""
        for other in sorted(self.spaces.values(), key=lambda other: other.last_used_at):
            if size > self.count_free_bytes(space):
                await other.evict_systems(_SWEEP_SECONDS)

    async def _evict_until(self, space: BuyerStorage, size: int) -> None:
        others = sorted(
            self.spaces.values(), key=lambda other: (other is not space, other.last_used_at)
        )
        for other in others:
            if size <= self.count_free_bytes(space):
                return
            await other.drop_commands(fetched_too=True)
            await self._evict(other, _RECENT_SECONDS)

    async def ensure_free_bytes(self, space: BuyerStorage, size: int) -> None:
        """Delete cached files, this buyer's first, until `size` more bytes fit."""
        if size <= self.count_free_bytes(space):
            return
        if size <= self._node.config.storage.command_bytes_max // 2:
            await self._evict_until(space, size)
            if size > self.count_free_bytes(space):
                await space.caches.evict(0)
            await self._evict_systems_until(space, size)
        if size > (free_bytes := self.count_free_bytes(space)):
            remedy = (
                "send less, or have its owner free the disk or raise [storage] command_bytes_max"
            )
            raise OSError(0, f"it has room for {free_bytes:,} bytes, and needs {size:,}; {remedy}")

    async def store_chunks(self, space: BuyerStorage, chunks: list[bytes]) -> dict[bytes, bytes]:
        """Returns them by their keys. The caller has the space's lock."""

        def store() -> dict[bytes, bytes]:
            space.store.put(by_key := {make_key(chunk): chunk for chunk in chunks})
            return by_key

        if not chunks:
            return {}
        await self.ensure_free_bytes(space, sum(map(len, chunks)))
        return await _to_thread(store)

    async def collect(self, space: BuyerStorage, command: HostedRun) -> bytes:
        """Store a command's file changes so far; return their recipe. May raise InvalidBytes."""
        record = command.record
        async with command.collecting:
            if record.outcome and record.outcome.changes is not None:
                return record.outcome.changes
            if (checkout := command.checkout) is None or not record.checkout:
                return b""
            is_over = record.outcome is not None
            base = await _to_thread(space.read_entries, record.manifests, record.inherited)
            free_bytes = await self.clear_for_outputs(space) + checkout.size
            announce = partial(_announce_from_thread, command) if is_over else None
            collect = partial(checkout.collect, base, record.mounted, free_bytes, is_over)
            try:
                if command.container is not None:  # its cores stay reserved, so the bill runs on
                    command.container.set_frozen(True)
                changes = await _to_thread(collect, record.is_workspace, announce)
            finally:
                command.pieces = []
                if command.container is not None:
                    command.container.set_frozen(command.state is RunState.FROZEN)
            if is_over:
                if checkout.skipped:
                    notice = (
                        f"econode: {checkout.skipped} paths are too long or too many to return\n"
                    )
                    command.append_log(STDERR, notice.encode())
                    lost = (b"%d paths in the project" % checkout.skipped, *record.leftovers.lost)
                    record.leftovers = replace(record.leftovers, lost=lost[:LEFTOVER_NAMES_MAX])
                await self._release_checkout(space, command, changes)
            return changes

    async def _release_checkout(
        self, space: BuyerStorage, command: HostedRun, changes: bytes
    ) -> None:
        record = command.record
        assert record.outcome is not None
        assert command.checkout is not None
        record.outcome = replace(record.outcome, changes=changes)
        record.checkout = ""
        command.save()
        await self._node.services[RunStore].flush()  # before another command gets the folder
        space.idle_checkouts.append((record.path, command.checkout))
        command.checkout = None
        await space.trim_idle_checkouts()


def _announce_from_thread(command: HostedRun, pieces: list[FilePiece]) -> None:
    trio.from_thread.run_sync(command.add_pieces, pieces)
