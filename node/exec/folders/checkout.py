"""A seller's writable copy of a buyer's folder, in which one command runs at a time.

A later command reuses the copy, and only what differs is written. Whatever a command has left is
hostile: nothing here follows a link.
"""

import math
import os
import stat
import sys
import time
from collections.abc import Callable, Collection, Iterator, Mapping, Sequence
from contextlib import AbstractContextManager, ExitStack, contextmanager, nullcontext, suppress
from dataclasses import dataclass, field
from itertools import chain
from pathlib import Path

from econode.exec.folders import chunking
from econode.exec.folders.chunking import READ_FLAGS, Stamp, make_stamp, write_file
from econode.exec.formats import manifest
from econode.exec.formats.manifest import EntryKind, ManifestEntry
from econode.exec.formats.messages import BATCH_BYTES, FilePiece
from econode.project.filtering import CACHE_NAMES
from identity.errors import InvalidSchema
from node.exec.folders.chunk_store import ChunkStore
from node.problem import Problem
from node.sandbox import folders

Entries = Mapping[bytes, ManifestEntry]
ReadChunks = Callable[[Sequence[bytes]], list[bytes]]
BYTES_PER_ENTRY = 4_096
_ANNOUNCED_BYTES_MIN = 256 << 10
"""A smaller file is not worth a request of its own, so it travels with others after the outcome."""
_TO_LIST = stat.S_IRUSR | stat.S_IXUSR
_NAME_CODEC = sys.getfilesystemencoding(), sys.getfilesystemencodeerrors()
"""The encoding of file names. Calling `os.fsencode` for each name would slow a walk by a tenth."""
_SETTLED_NS = 2_000_000_000
"""A file that has changed within this time could change again and keep its stamp."""


def check_tree(entries: Entries) -> None:
    """Raise InvalidSchema if an entry is a deletion, or its parent folder is not listed."""
    for path, entry in entries.items():
        parent = path.rpartition(b"/")[0]
        has_parent = not parent or (parent in entries and entries[parent].kind is EntryKind.FOLDER)
        if entry.kind is EntryKind.DELETED or not has_parent:
            raise InvalidSchema(f"{path[:80]!r} is in no folder of the manifest")


def read_chunks(read: ReadChunks, entries: Collection[ManifestEntry]) -> Iterator[bytes]:
    keys = chain.from_iterable(manifest.split_keys(entry.recipe) for entry in entries)
    return chain.from_iterable(map(read, chunking.batch_keys(keys)))


@dataclass
class _Collected:
    """What earlier collections of a running command have stored, so that it is not read again."""

    deletions: int = -1
    """The store's count at that time."""
    files: dict[bytes, tuple[Stamp, ManifestEntry]] = field(default_factory=dict)
    recipe: bytes = b""


class Checkout:
    """A command's working folder: filled from the chunk store, and scanned for changes afterwards.

    `owner` is the uid and gid of the files, if not this process's. Methods raise OSError.
    """

    def __init__(self, folder: Path, store: ChunkStore, owner: tuple[int, int] | None) -> None:
        self.folder = folder
        self._prefix = os.fsencode(folder) + b"/"
        self._store = store
        self._owner = owner
        self._entries: dict[bytes, ManifestEntry] = {}
        self._stamps: dict[bytes, Stamp] = {}
        self.size = 0
        self.skipped = 0
        """The number of paths that the last `collect` has left out, as too long or too many."""
        self.unreported: list[bytes] = []
        """The paths that it has left out for any reason, apart from caches and mounts."""
        self._collected = _Collected()
        self._verified_at = -math.inf

    def count_entries(self) -> int:
        return len(self._entries)

    def has(self, entry: ManifestEntry) -> bool:
        return self._entries.get(entry.path) == entry

    def count_missing_bytes(self, wanted: Entries) -> int:
        if wanted == self._entries:
            return 0
        new = [entry for path, entry in wanted.items() if self._entries.get(path) != entry]
        content_bytes = manifest.count_bytes(b"".join(entry.recipe for entry in new))
        return content_bytes + BYTES_PER_ENTRY * len(new)

    def update_size(self) -> None:
        """Find the size of a folder whose command has ended without a `collect`."""
        try:
            self.size = folders.measure([self.folder], manifest.ENTRIES_MAX)
        except folders.Unmeasurable as error:
            raise OSError(0, f"the command has left {error}") from None

    def prepare(self, wanted: Entries, read: ReadChunks | None = None) -> None:
        """Make the folder hold exactly these entries, which `check_tree` has accepted.

        Chunks come from the store, or else from `read`.
        """
        self._verified_at = -math.inf
        if not self.folder.exists():
            self._entries, self._stamps = {}, {}
            self._make_folder(self._prefix)
        elif wanted == self._entries:
            return
        stale = {path for path, entry in self._entries.items() if wanted.get(path) != entry}
        for path in sorted(stale, reverse=True):
            self._remove(path)
        new_paths = (wanted.keys() - self._entries.keys()) | (wanted.keys() & stale)
        new = [wanted[path] for path in sorted(new_paths)]
        chunks = read_chunks(read or self._store.get, new)
        for entry in new:
            target = self._prefix + entry.path
            if entry.kind is EntryKind.FILE:
                self._stamps[entry.path] = write_file(target, entry, chunks, self._owner)
            elif entry.kind is EntryKind.FOLDER:
                self._make_folder(target)
            else:
                os.symlink(entry.content, target)
        self._entries = dict(wanted)
        self.size = sum(size for _, size, _, _ in self._stamps.values())

    def add_file(self, entry: ManifestEntry, content: Iterator[bytes] | Path) -> None:
        """Write one file before `prepare`, from its chunks or by moving a draft.

        It is left out if a folder has its name, or something else has that of a folder above it.
        """
        earlier = self._entries.get(entry.path)
        if (earlier and earlier.kind is EntryKind.FOLDER) or not self._make_parent(entry.path):
            return
        if earlier:
            self.size -= manifest.count_bytes(earlier.recipe)
            self._remove(entry.path)
        target = self._prefix + entry.path
        if isinstance(content, Path):
            if content.stat().st_size != manifest.count_bytes(entry.content):
                raise OSError(0, "an eviction has deleted a part of the draft")
            os.rename(content, target)
            with open(os.open(target, READ_FLAGS), "rb", 0) as file:
                stamp = chunking.finish_file(file.fileno(), entry, self._owner)
        else:
            stamp = write_file(target, entry, content, self._owner)
        self._entries[entry.path] = entry
        self._stamps[entry.path] = stamp
        self.size += stamp[1] + BYTES_PER_ENTRY

    def _make_parent(self, path: bytes) -> bool:
        parent = path.rpartition(b"/")[0]
        if known := self._entries.get(parent):
            return known.kind is EntryKind.FOLDER
        if not parent:
            if not (self._entries or self.folder.exists()):
                self._make_folder(self._prefix)
        elif self._make_parent(parent):
            self._make_folder(self._prefix + parent)
            self._entries[parent] = ManifestEntry(parent, EntryKind.FOLDER)
            self.size += BYTES_PER_ENTRY
        else:
            return False
        return True

    def prepare_or_remove(self, wanted: Entries, read: ReadChunks | None = None) -> None:
        """Like `prepare`, but a failure leaves no folder."""
        try:
            self.prepare(wanted, read)
        except OSError, Problem:
            self.discard()
            raise

    def discard_if_changed(self, trusted_s: float = 0.0) -> None:
        """Begin anew if this machine's owner has touched the idle folder.

        Such a change would count as the next command's result, and replace the buyer's file.
        A look within the last `trusted_s` is not repeated, unless a command has run since.
        """
        if time.monotonic() < self._verified_at + trusted_s:
            return
        self._verified_at = time.monotonic()
        with suppress(OSError):  # a part of it is gone
            if self._is_unchanged():
                return
        self.discard()

    def _is_unchanged(self) -> bool:
        children = len(os.listdir(self._prefix))
        for path, entry in self._entries.items():
            status = os.lstat(target := self._prefix + path)
            if entry.kind is EntryKind.FOLDER and stat.S_ISDIR(status.st_mode):
                children += len(os.listdir(target))
            elif entry.kind is EntryKind.LINK:
                if os.readlink(target) != entry.content:
                    return False
            elif make_stamp(status) != self._stamps.get(path):
                return False
        return children == len(self._entries)

    def discard(self) -> None:
        self.size = 0
        self._entries = {}
        self._stamps = {}
        folders.remove(self.folder)

    def _make_folder(self, path: bytes) -> None:
        os.mkdir(path, 0o755)
        if self._owner is not None:
            os.chown(path, *self._owner)

    def _remove(self, path: bytes) -> None:
        self._stamps.pop(path, None)
        target = self._prefix + path
        if stat.S_ISDIR(os.lstat(target).st_mode):
            folders.empty(Path(os.fsdecode(target)))
            os.rmdir(target)
        else:
            os.unlink(target)

    def collect(
        self,
        base: Entries,
        mounted: Collection[bytes],
        bytes_max: int,
        is_over: bool,
        skips_environments: bool = False,
        announce: Callable[[list[FilePiece]], object] | None = None,
    ) -> bytes:
        """Store what differs from `base`, and return the recipe of that manifest.

        At most `bytes_max` are read. Unless the command `is_over`, the folder is left untouched.
        With `skips_environments`, a new folder of installed packages is no change.
        `announce` gets the pieces of large files as soon as the store has their chunks.
        """
        walk = _Walk(self._store, self._entries, self._stamps, mounted, bytes_max, is_over)
        if skips_environments:
            walk.given = base
        walk.announce = announce
        with self._store.suspend_eviction():
            # A write through a mapping may keep a file's stamp, so the last collection reads all.
            if is_over or self._collected.deletions != self._store.deletions:
                self._collected = _Collected(self._store.deletions)
            walk.earlier = self._collected.files
            top = self._prefix[:-1]
            with walk.unlock(None, top, os.lstat(top), _TO_LIST):
                walk.visit_folder(None, top, b"")
            mount_parents = {parent for path in mounted for parent in manifest.list_parents(path)}
            changed = (entry for path, entry in walk.entries.items() if base.get(path) != entry)
            changes = [entry for entry in changed if entry.path not in mount_parents]
            deleted = base.keys() - walk.entries.keys() - set(mounted)
            changes += [ManifestEntry(path, EntryKind.DELETED) for path in deleted]
            recipe, chunks = chunking.cut_bytes(manifest.encode_manifest(changes))
            if walk.unstored_chunks or recipe != self._collected.recipe:
                self._store.put(walk.unstored_chunks | chunks)
            if changes and recipe != self._collected.recipe:
                self._store.note_use(recipe)
                self._store.sync()
            self._collected = _Collected(self._collected.deletions, walk.settled, recipe)
        self.skipped = walk.skipped
        left = set(walk.to_remove).difference(walk.entries, mounted)
        self.unreported = [path for path in left if os.path.basename(path) not in CACHE_NAMES]
        if is_over:
            self._collected = _Collected()
            self._entries = walk.entries
            self._stamps = walk.stamps
            for path in walk.to_remove:
                self._remove(path)
                walk.entries.pop(path, None)
            self.size = sum(size for _, size, _, _ in walk.stamps.values())
        return recipe


@contextmanager
def _lend_rights(folder: int | None, name: bytes, rights: int) -> Iterator[None]:
    """The change goes by a descriptor, since a process could put a link in the path's place."""
    with ExitStack() as undo:
        descriptor = os.open(name, os.O_PATH | os.O_NOFOLLOW, dir_fd=folder)
        undo.callback(os.close, descriptor)
        if not stat.S_ISLNK(mode := os.fstat(descriptor).st_mode):
            os.chmod(handle := f"/proc/self/fd/{descriptor}", stat.S_IMODE(mode) | rights)
            undo.callback(os.chmod, handle, stat.S_IMODE(mode))
        yield


class _Walk:
    """One pass over a checkout. `to_remove` is what must go before the next command."""

    def __init__(
        self,
        store: ChunkStore,
        known: Entries,
        stamps: dict[bytes, Stamp],
        mounted: Collection[bytes],
        bytes_max: int,
        is_over: bool,
    ) -> None:
        self._store = store
        self._known = known
        self._known_stamps = stamps
        self._mounted = set(mounted)
        self._bytes_left = bytes_max
        self._has_command_ended = is_over
        self.entries: dict[bytes, ManifestEntry] = {}
        self.stamps: dict[bytes, Stamp] = {}
        self.to_remove: list[bytes] = []
        self.skipped = 0
        self.unstored_chunks: dict[bytes, bytes] = {}
        self._unstored_bytes = 0
        self.earlier: dict[bytes, tuple[Stamp, ManifestEntry]] = {}
        self.settled: dict[bytes, tuple[Stamp, ManifestEntry]] = {}
        """The files that the last pass has read, and those that the next one need not read."""
        self.given: Entries | None = None
        """If set, folders of installed packages count only if they are among these."""
        self.announce: Callable[[list[FilePiece]], object] | None = None
        self._unannounced: dict[bytes, list[bytes]] = {}
        """The keys of each large file that were read since chunks were last stored."""

    def visit_folder(self, parent: int | None, name: bytes, prefix: bytes) -> None:
        if self._has_command_ended:  # no process is left that could put a link here
            os.chmod(name, 0o755, dir_fd=parent)
        folder = os.open(name, READ_FLAGS | os.O_DIRECTORY, dir_fd=parent)
        try:
            for text in os.listdir(folder):
                child = text.encode(*_NAME_CODEC)
                path = prefix + child
                status = os.lstat(child, dir_fd=folder)
                if self._known_stamps.get(path) == (stamp := make_stamp(status)):
                    self.entries[path] = self._known[path]
                    self.stamps[path] = stamp
                else:
                    self._visit_changed(folder, child, path, status)
        finally:
            os.close(folder)

    def _visit_changed(self, folder: int, name: bytes, path: bytes, status: os.stat_result) -> None:
        if path in self.earlier and self.earlier[path][0] == make_stamp(status):
            self.settled[path] = self.earlier[path]
            self.entries[path] = self.earlier[path][1]
        elif self._is_no_result(folder, name, path):
            self.to_remove.append(path)
        elif len(self.entries) >= manifest.ENTRIES_MAX or not manifest.is_valid_path(path):
            self.to_remove.append(path)
            self.skipped += 1
        elif stat.S_ISDIR(status.st_mode):
            self.entries[path] = ManifestEntry(path, EntryKind.FOLDER)
            with self.unlock(folder, name, status, _TO_LIST):
                self.visit_folder(folder, name, path + b"/")
        elif stat.S_ISLNK(status.st_mode):
            self.entries[path] = ManifestEntry(
                path, EntryKind.LINK, os.readlink(name, dir_fd=folder)
            )
        elif stat.S_ISREG(status.st_mode):
            self._visit_file(folder, name, path, status)
        else:
            self.to_remove.append(path)

    def unlock(
        self, folder: int | None, name: bytes, status: os.stat_result, rights: int
    ) -> AbstractContextManager[None]:
        """A running command may have taken the rights away that this user needs to read a path."""
        if self._has_command_ended or status.st_mode & rights == rights or not os.geteuid():
            return nullcontext()
        return _lend_rights(folder, name, rights)

    def _is_no_result(self, folder: int, name: bytes, path: bytes) -> bool:
        if path in self._mounted or (name in CACHE_NAMES and path not in self._known):
            return True
        if self.given is None or path in self.given:
            return False
        is_folder = stat.S_ISDIR(os.lstat(name, dir_fd=folder).st_mode)
        marks = (name + b"/" + mark for mark in (b"pyvenv.cfg", b"conda-meta"))
        has_mark = (os.access(x, os.F_OK, dir_fd=folder, follow_symlinks=False) for x in marks)
        return is_folder and (name == b"node_modules" or any(has_mark))

    def _visit_file(self, folder: int, name: bytes, path: bytes, status: os.stat_result) -> None:
        self._bytes_left -= status.st_size
        if self._bytes_left < 0:
            raise OSError(0, "it has no room to store the command's files")
        is_unreadable = not status.st_mode & stat.S_IRUSR
        if is_unreadable and self._has_command_ended:
            os.chmod(name, 0o600, dir_fd=folder)
        if is_unreadable or status.st_nlink > 1:
            self.to_remove.append(path)
        with self.unlock(folder, name, status, stat.S_IRUSR):
            descriptor = os.open(name, READ_FLAGS, dir_fd=folder)
        keys = []
        try:
            for key, chunk in chunking.hash_file(descriptor, status.st_size):
                keys.append(key)
                if status.st_size >= _ANNOUNCED_BYTES_MIN:
                    self._unannounced.setdefault(path, []).append(key)
                self._add_chunk(key, chunk)
        finally:
            os.close(descriptor)
        recipe = b"".join(keys)
        modified_ns = min(max(0, status.st_mtime_ns), (1 << 63) - 1)
        self.entries[path] = ManifestEntry(
            path, EntryKind.FILE, recipe, status.st_mode & 0o777, modified_ns
        )
        self.stamps[path] = make_stamp(status)
        if time.time_ns() > status.st_ctime_ns + _SETTLED_NS:
            self.settled[path] = self.stamps[path], self.entries[path]

    def _add_chunk(self, key: bytes, chunk: bytes) -> None:
        self.unstored_chunks[key] = chunk
        self._unstored_bytes += len(chunk)
        if self._unstored_bytes > 4 * BATCH_BYTES:
            self._store.put(self.unstored_chunks)
            self.unstored_chunks = {}
            self._unstored_bytes = 0
            if self.announce is not None and self._unannounced:
                self.announce([FilePiece(x, b"".join(y)) for x, y in self._unannounced.items()])
            self._unannounced = {}
