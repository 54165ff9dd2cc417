"""Keeps one buyer's systems at a seller: listings, files, and the trees of whole parts.

A file is kept while a listing names it. All of it is a cache, which the buyer can send again.
"""

import os
import threading
import time
from collections import Counter
from collections.abc import Callable, Collection, Iterable, Iterator, Sequence
from contextlib import contextmanager, suppress
from pathlib import Path
from weakref import WeakValueDictionary

import msgspec

from econode.exec.formats.container_paths import find_part_obstacle
from econode.exec.formats.manifest import ENTRIES_MAX, check_size, split_keys
from econode.exec.formats.system_messages import SystemBlock, SystemPart
from econode.machine.syncing import write_atomic
from identity.errors import InvalidBytes, InvalidSchema
from node.exec.system import whole_trees
from node.exec.system.contents import Contents, count_disk_bytes
from node.exec.system.listing import SystemListing, name_content
from node.sandbox import folders

_LOADED_MAX = 1_000
_ALIVE_ENTRIES_MAX = 2 * ENTRIES_MAX
"""An entry takes about 300 bytes of the node's memory."""


class _TreeNote(msgspec.Struct, frozen=True):
    """A tree counts only once this is written beside it."""

    target: bytes
    size: int


class SystemStore:
    """Thread-safe. Methods block, except `count_bytes` and `hold`; they raise OSError, and
    InvalidBytes for a buyer's bad listing or block. `read_chunks` supplies new listings."""

    def __init__(self, folder: Path, read_chunks: Callable[[Sequence[bytes]], list[bytes]]) -> None:
        self._folder = folder
        self._read_chunks = read_chunks
        self._lock = threading.RLock()
        self.contents = Contents(folder)
        self._listing_sizes: dict[bytes, int] = {}
        self._loaded: dict[bytes, SystemListing] = {}
        self._alive = WeakValueDictionary[bytes, SystemListing]()
        """Also those that only runs still use."""
        self._trees: dict[bytes, _TreeNote] = {}
        self._held = Counter[bytes]()
        self._is_open = False

    def load(self) -> None:
        if self._folder.exists():
            with self._lock:
                self._open()

    def _open(self) -> None:
        if self._is_open:
            return
        unsynced_ns = self.contents.load()
        for name in ("listings", "trees"):
            (self._folder / name).mkdir(exist_ok=True)
        for path in (self._folder / "listings").iterdir():
            try:
                self._listing_sizes[bytes.fromhex(path.name)] = path.stat().st_size
            except ValueError:  # a crash has left this temporary file
                _remove(path)
        for path in (self._folder / "trees").glob("*.note"):
            with suppress(ValueError, msgspec.DecodeError):
                if unsynced_ns is None or path.stat().st_mtime_ns < unsynced_ns:
                    note = msgspec.msgpack.decode(path.read_bytes(), type=_TreeNote)
                    self._trees[bytes.fromhex(path.stem)] = note
        for path in list((self._folder / "trees").iterdir()):
            if path.stem not in map(bytes.hex, self._trees):
                _remove(path)
        self._is_open = True

    def count_bytes(self) -> int:
        trees = sum(note.size for note in list(self._trees.values()))
        listings = sum(map(count_disk_bytes, list(self._listing_sizes.values())))
        return self.contents.total_bytes + trees + listings

    @contextmanager
    def hold(self, ids: Collection[bytes]) -> Iterator[None]:
        """Keep these listings, with their files and trees. Only the event loop may call this."""
        self._held += Counter(ids)
        try:
            yield
        finally:
            self._held -= Counter(ids)

    # --- listings ---------------------------------------------------------------------------------

    def has_listing(self, part: SystemPart) -> bool:
        return part.listing_id in self._listing_sizes

    def adopt(self, part: SystemPart) -> SystemListing:
        """A part's listing, whose chunks the buyer has sent unless it is stored here."""
        if flaw := find_part_obstacle(os.fsdecode(part.target)):
            raise InvalidSchema(flaw)
        with self._lock:
            self._open()
            if self.has_listing(part):
                with suppress(FileNotFoundError):
                    return self.find(part.listing_id)
            check_size(part.listing)
            data = b"".join(self._read_chunks(split_keys(part.listing)))
            listing = SystemListing(part.listing_id, data)
            write_atomic(self._locate_listing(listing.id), data)
            self._listing_sizes[listing.id] = len(data)
            self._keep_loaded(listing)
            return listing

    def find(self, id_: bytes) -> SystemListing:
        with self._lock:
            if id_ not in self._listing_sizes:
                raise InvalidSchema("it no longer has your system's listing; run the command again")
            os.utime(self._locate_listing(id_))
            listing = self._alive.get(id_) or self._read_listing(id_)
            self._keep_loaded(listing)
            return listing

    def _locate_listing(self, id_: bytes) -> Path:
        return self._folder / "listings" / id_.hex()

    def _read_listing(self, id_: bytes) -> SystemListing:
        return SystemListing(id_, self._locate_listing(id_).read_bytes())

    def _keep_loaded(self, listing: SystemListing) -> None:
        """Keep the listings that were used last. Runs go on with those that are dropped."""
        loaded = self._loaded
        loaded.pop(listing.id, None)
        loaded[listing.id] = listing
        while len(loaded) > _LOADED_MAX or (
            sum(len(x.entries) for x in loaded.values()) > ENTRIES_MAX
        ):
            del loaded[next(iter(loaded))]
        if listing.id not in self._alive:
            if sum(len(x.entries) for x in (listing, *self._alive.values())) > _ALIVE_ENTRIES_MAX:
                loaded.pop(listing.id, None)
                raise OSError(0, "your running commands have too many different systems; wait")
            self._alive[listing.id] = listing

    # --- files ------------------------------------------------------------------------------------

    def count_needed_bytes(self, files: Iterable[tuple[SystemListing, int]]) -> int:
        entries = {x.content: x for x in (listing.get_file(index) for listing, index in files)}
        return sum(map(self.contents.count_needed_bytes, entries.values()))

    def put(self, blocks: Sequence[SystemBlock], listings: Sequence[SystemListing]) -> None:
        with self._lock:
            for block, listing in zip(blocks, listings, strict=True):
                entry = listing.get_file(block.file.index)
                self.contents.put_block(entry, block.number, block.data)

    def obtain(self, listing: SystemListing, index: int, target: bytes) -> bool:
        """Whether a file is stored, after looking for the same one in this machine's system."""
        entry = listing.get_file(index)
        with self._lock:
            if self.contents.confirm(entry):
                return True
            path = os.fsdecode(os.path.join(target, entry.path))
            return not listing.is_compared[index] and self._compare(listing, index, path)

    def _compare(self, listing: SystemListing, index: int, path: str) -> bool:
        is_same = self.contents.copy_own(listing.entries[index], path)
        listing.is_compared[index] = not is_same
        return is_same

    def list_lacking(self, listing: SystemListing) -> Iterator[int]:
        """One index for each content that has not arrived."""
        seen = set[bytes]()
        for index, entry in enumerate(listing.entries):
            if entry.recipe and entry.content not in seen and not self.contents.has(entry):
                seen.add(entry.content)
                yield index

    # --- trees ------------------------------------------------------------------------------------

    def find_tree(self, id_: bytes) -> Path | None:
        path = self._folder / "trees" / id_.hex()
        return path if id_ in self._trees and path.is_dir() else None

    def write_tree(self, listing: SystemListing, target: bytes, bytes_max: int) -> Path:
        """The tree of a part that lacks no file. It replaces idle ones for the same `target`."""
        with self._lock:
            if tree := self.find_tree(listing.id):
                return tree
            for id_, note in list(self._trees.items()):
                if id_ == listing.id or (note.target == target and id_ not in self._held):
                    self._remove_tree(id_)
            self.contents.mark_unsynced()
            tree = self._folder / "trees" / listing.id.hex()
            try:
                size = whole_trees.write_tree(listing, self.contents, tree, bytes_max)
                tree.with_suffix(".note").write_bytes(
                    msgspec.msgpack.encode(note := _TreeNote(target, size))
                )
            except OSError:
                self._remove_tree(listing.id)
                raise
            self._trees[listing.id] = note
            return tree

    def _remove_tree(self, id_: bytes) -> None:
        self._trees.pop(id_, None)
        tree = self._folder / "trees" / id_.hex()
        tree.with_suffix(".note").unlink(missing_ok=True)
        folders.remove(tree)

    # --- upkeep -----------------------------------------------------------------------------------

    def sync(self) -> None:
        with self._lock:
            self.contents.sync()

    def evict(self, used_before_s: float, needed: Collection[bytes]) -> None:
        """Delete the listings that are neither recent, held nor `needed`, and then their files."""
        with self._lock:
            kept = {*needed, *self._held.copy()}
            old = [x for x in self._listing_sizes.keys() - kept if self._used_s(x) < used_before_s]
            for id_ in old:
                self._remove_tree(id_)
                self._locate_listing(id_).unlink(missing_ok=True)
                del self._listing_sizes[id_]
            if old:
                self.contents.keep_only(self._list_named())
            self._loaded = {x: y for x, y in self._loaded.items() if x in kept}
            self.contents.sync()

    def _used_s(self, id_: bytes) -> float:
        with suppress(FileNotFoundError):
            return min(self._locate_listing(id_).stat().st_mtime, time.time())
        return 0.0

    def _list_named(self) -> set[str]:
        recipes = set[bytes]()
        for id_ in self._listing_sizes:
            with suppress(FileNotFoundError, InvalidBytes):  # a damaged listing keeps nothing
                listing = self._loaded.get(id_) or self._read_listing(id_)
                recipes.update(entry.recipe for entry in listing.entries)
        return set(map(name_content, recipes))


def _remove(path: Path) -> None:
    if path.is_dir():
        folders.remove(path)
    else:
        path.unlink()
