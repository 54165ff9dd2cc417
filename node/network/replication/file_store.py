"""The files that a node holds for tasks, within a quota.

A whole file is `ROOT-SIZE` in the folder, plain and read-only. Beside a file of several chunks,
`ROOT-SIZE.paths` holds each chunk's audit path in a slot of fixed size, so serving needs no tree in
memory. A file that is being fetched is `ROOT-SIZE.part`; its paths say which chunks have come.

A file is named by its Merkle root and size, and counts against the quota share of its sponsor, the
account for which it is stored. `FileStore` does that accounting, in the node's thread. The
functions below it do the slow work, in any thread.
"""

import hashlib
import os
import re
import shutil
import time
from collections import Counter
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from secrets import token_hex
from typing import BinaryIO

from crdt.facts.tasks import FileRef
from econode.machine.syncing import begin_sync
from identity.errors import EconodeError
from protocols.state_tree import StateTree, begin_leaf
from protocols.tasks.files.messages import FileChunk
from protocols.tasks.files.tree import (
    CHUNK_BYTES,
    FILE_BYTES_MAX,
    compute_chunk_size,
    count_chunks,
    is_chunk,
)

FOLDER = "files"
ENTRIES_MAX = 100_000
"""Each file counts as at least 1/ENTRIES_MAX of the quota, which bounds their number."""
FRESH_SECONDS, OWN_SECONDS = 120.0, 86_400.0
"""How long after its last use a file is safe from eviction.

OWN_SECONDS applies to a file of this node's owner when another account needs the space, and
FRESH_SECONDS in all other cases.
"""
DISK_SPARE_BYTES = 2 << 30
"""Disk space left free for the ledger; at most a tenth of the disk."""
MEMBER_PARTS, ACCOUNT_PARTS, ACCOUNTS_PARTS = 2, 4, 2
"""The store's capacity is divided by these numbers to get three limits: for one other member, for
one account that is not a member, and for all such accounts together.
"""
_FIXED_MTIME_S = 946_684_800
"""The fixed mtime of every complete file. It is the same on all machines, and any other mtime shows
that the file was modified.
"""
_NAME = re.compile(r"([0-9a-f]{64})-(\d{1,12})(\.part)?")
_HASH_BYTES = 32
_FLUSH_BYTES = 16 << 20
"""A new file is flushed in steps of this size, so that its final sync is short."""
_DATE_PRECISION_SECONDS = 60.0
"""The precision of a file's date of last use."""


class FileStoreFull(EconodeError):
    """A file does not fit into the store. `room` is the number of bytes that would."""

    def __init__(self, size: int, room: int) -> None:
        super().__init__(f"it has {size} bytes, and there is room for {room}")
        self.room = room


@dataclass(slots=True)
class FileStoreEntry:
    """A file in the store.

    `sponsor` is the account whose share of the quota it uses. `chunks` counts the leading chunks on
    disk. `is_private` marks a decrypted copy, which no peer gets. `date_s` is the date of its last
    use; the file's ctime keeps that over a restart.
    """

    sponsor: bytes
    used_s: float
    chunks: int = 0
    is_whole: bool = False
    is_private: bool = False
    date_s: float = 0.0


class FileStore:
    """The index and quota of the stored files.

    `list_needed` gives the files that must stay, each with the account that needs it.
    """

    def __init__(
        self,
        folder: Path,
        bytes_max: int,
        me: bytes,
        is_member: Callable[[bytes], bool],
        list_needed: Callable[[], Mapping[FileRef, bytes]],
        read_seconds: Callable[[], float] = time.monotonic,
        read_date: Callable[[], float] = time.time,
    ) -> None:
        self._read_date = read_date
        self._folder = folder.absolute()
        self._bytes_max = bytes_max
        self._me = me
        self._is_member = is_member
        self._list_needed = list_needed
        self._now = read_seconds
        self._drafts = self._folder / "drafts"
        self.entries: dict[FileRef, FileStoreEntry] = {}
        """The stored files, the least recently used first."""
        self._charged_bytes = Counter[bytes]()
        self._whole_bytes = 0
        self._pins = Counter[FileRef]()

    def load(self) -> None:
        """Find the files of earlier runs of the node. Raises OSError.

        Each counts as just used, although a full store then refuses new files for FRESH_SECONDS:
        programs must first resume their runs and pin their files, and the ledger must catch up.
        """
        shutil.rmtree(self._drafts, ignore_errors=True)
        if not self._folder.exists():
            return
        needed = self._list_needed()
        for path in sorted(self._folder.iterdir(), key=lambda child: child.stat().st_ctime):
            if match := _NAME.fullmatch(path.name):
                root, size, part_suffix = match.groups()
                file = FileRef(bytes.fromhex(root), int(size))
                if file not in self.entries:
                    self._add_entry(file, needed.get(file, b""))
                if not part_suffix:
                    self.mark_complete(file)
                self.entries[file].date_s = path.stat().st_ctime
            elif path.suffix == ".paths" and not any(
                path.with_suffix(ending).exists() for ending in ("", ".part")
            ):
                path.unlink()

    def count_bytes(self) -> int:
        return self._charged_bytes.total()

    def compute_capacity(self) -> int:
        """The quota, or what the disk allows if that is less."""
        disk = shutil.disk_usage(self._folder if self._folder.exists() else self._folder.parent)
        spare = min(DISK_SPARE_BYTES, disk.total // 10)
        return max(0, min(self._bytes_max, self._whole_bytes + disk.free - spare))

    def locate(self, file: FileRef) -> Path:
        """Where the whole file is, or will be."""
        entry = self.entries.get(file)
        folder = self._drafts if entry is not None and entry.is_private else self._folder
        return folder / f"{file.root.hex()}-{file.size}"

    def find(self, file: FileRef) -> Path | None:
        """The path of a complete file, or None. The lookup counts as a use of the file. A file that
        was changed or deleted on disk is removed from the store.
        """
        entry = self.entries.get(file)
        if entry is None or not entry.is_whole:
            return None
        path = self.locate(file)
        with suppress(OSError):
            status = path.stat()
            if (status.st_size, status.st_mtime) == (file.size, _FIXED_MTIME_S):
                entry.used_s = self._now()
                self.entries[file] = self.entries.pop(file)
                self.note_use(file)
                return path
        self.remove(file)
        return None

    def note_use(self, file: FileRef) -> None:
        """Restart the file's retention period."""
        entry = self.entries.get(file)
        date_s = self._read_date()
        if entry is not None and abs(date_s - entry.date_s) >= _DATE_PRECISION_SECONDS:
            entry.date_s = date_s
            with suppress(OSError):  # a partial file is dated by its last chunk
                self.locate(file).chmod(0o444)  # only to update the ctime

    def list_busy(self) -> set[FileRef]:
        """The files that an open task or a transfer needs."""
        return {*self._list_needed(), *self._pins}

    def expire(self, keep_s: float) -> Iterator[FileRef]:
        """Remove the files that were not used for `keep_s` seconds, and yield each.

        The caller may pause between them. A busy file counts as used.
        """
        for file in self.list_busy():
            self.note_use(file)
        oldest_s = self._read_date() - keep_s
        for file in [stored for stored, entry in self.entries.items() if entry.date_s < oldest_s]:
            entry = self.entries.get(file)
            if entry is not None and entry.date_s < oldest_s and file not in self.list_busy():
                self.remove(file)
                yield file

    def reserve(self, file: FileRef, sponsor: bytes, *, has_share: bool = True) -> FileStoreEntry:
        """Reserve space for a file, unless it is in the store already, and return its entry.

        With `has_share` false, the sponsor is not limited to its share of the store. Raises
        FileStoreFull (without evicting anything) or OSError.
        """
        if file not in self.entries:
            self.make_room(file.size, sponsor, has_share=has_share)
            self._folder.mkdir(mode=0o700, exist_ok=True)
            self._drafts.mkdir(mode=0o700, exist_ok=True)
            self._add_entry(file, sponsor)
        return self.entries[file]

    def make_room(self, size: int, sponsor: bytes, *, has_share: bool = True) -> None:
        """Evict files until one of `size` bytes fits. Raises FileStoreFull before it evicts any."""
        capacity = self.compute_capacity()
        cost = self._compute_charge(size)
        # Each bound pairs a test of sponsors with the bytes that those may use, the tightest first.
        bounds: list[tuple[Callable[[bytes], bool], int]] = [(lambda _: True, capacity)]
        if has_share and sponsor != self._me:
            is_member = self._is_member(sponsor)
            if not is_member:
                bounds.insert(0, (self._is_outsider, capacity // ACCOUNTS_PARTS))
            share = capacity // (MEMBER_PARTS if is_member else ACCOUNT_PARTS)
            bounds.insert(0, (sponsor.__eq__, share))
        victims: dict[FileRef, bytes] = {}
        for is_counted, bytes_max in bounds:
            free = bytes_max - sum(
                charged for account, charged in self._charged_bytes.items() if is_counted(account)
            )
            free += sum(
                self._compute_charge(victim.size)
                for victim, account in victims.items()
                if is_counted(account)
            )
            candidates = self._list_evictable(sponsor) if free < cost else []
            for file, account in candidates:
                if free < cost and is_counted(account) and file not in victims:
                    victims[file] = account
                    free += self._compute_charge(file.size)
            if free < cost or size > FILE_BYTES_MAX:
                overhead = cost - size
                raise FileStoreFull(size, min(FILE_BYTES_MAX, max(0, free - overhead)))
        for file in victims:
            self.remove(file)

    @contextmanager
    def pin(self, file: FileRef) -> Iterator[None]:
        """Keep a file from eviction during the block."""
        self._pins[file] += 1
        try:
            yield
        finally:
            self._pins[file] -= 1
            if not self._pins[file]:
                del self._pins[file]

    @contextmanager
    def draft(self, size: int, sponsor: bytes) -> Iterator[FileRef]:
        """Reserve space under a temporary name while a file's root is unknown. Raises
        FileStoreFull."""
        draft = FileRef(bytes.fromhex(token_hex(_HASH_BYTES)), size)
        self.reserve(draft, sponsor, has_share=False).is_private = True
        try:
            with self.pin(draft):
                yield draft
        finally:
            self.remove(draft)

    def adopt(self, draft: FileRef, file: FileRef, *, is_private: bool = False) -> None:
        """Turn the finished `draft` into the stored file `file`, whose root is now known. Raises
        OSError.
        """
        source = self.locate(draft)
        sponsor = self.entries[draft].sponsor
        if self.find(file) is None:
            entry = self.entries.get(file) or self._add_entry(file, sponsor)
            entry.is_private = is_private
            target = self.locate(file)
            if not is_private and count_chunks(file.size) > 1:
                source.with_suffix(".paths").replace(target.with_suffix(".paths"))
            source.replace(target)
            target.with_suffix(".part").unlink(missing_ok=True)
            self.mark_complete(file)
        if sponsor == self._me:
            self.claim(file)

    def claim(self, file: FileRef) -> None:
        """Make this node the file's sponsor, so that it no longer counts against another's
        share.
        """
        entry = self.entries[file]
        self._charged_bytes[entry.sponsor] -= self._compute_charge(file.size)
        self._charged_bytes[self._me] += self._compute_charge(file.size)
        entry.sponsor = self._me

    def mark_complete(self, file: FileRef) -> None:
        entry = self.entries[file]
        if not entry.is_whole:
            self._whole_bytes += file.size
        entry.is_whole = True
        entry.chunks = count_chunks(file.size)
        entry.used_s = self._now()

    def remove(self, file: FileRef) -> None:
        path = self.locate(file)
        entry = self.entries.pop(file, None)
        if entry is None:
            return
        self._charged_bytes[entry.sponsor] -= self._compute_charge(file.size)
        if not self._charged_bytes[entry.sponsor]:
            del self._charged_bytes[entry.sponsor]
        self._whole_bytes -= file.size if entry.is_whole else 0
        for ending in ("", ".part", ".paths"):
            with suppress(OSError):  # usually it never existed
                path.with_suffix(ending).unlink()

    def _add_entry(self, file: FileRef, sponsor: bytes) -> FileStoreEntry:
        self._charged_bytes[sponsor] += self._compute_charge(file.size)
        return self.entries.setdefault(
            file, FileStoreEntry(sponsor, self._now(), date_s=self._read_date())
        )

    def _compute_charge(self, size: int) -> int:
        """The bytes charged for a file of `size`, including its audit paths."""
        return max(size + size // 256, self._bytes_max // ENTRIES_MAX)

    def _is_outsider(self, key: bytes) -> bool:
        return key not in (b"", self._me) and not self._is_member(key)

    def _list_evictable(self, asker: bytes) -> list[tuple[FileRef, bytes]]:
        """The files that may be evicted to make room for the account `asker`, each with its
        sponsor. This node's own files come last.
        """
        needed = self._list_needed()
        now = self._now()
        spare = []
        for file, entry in self.entries.items():
            protects_own = entry.sponsor == self._me and asker != self._me
            safe_s = OWN_SECONDS if protects_own else FRESH_SECONDS
            if file not in needed and file not in self._pins and now - entry.used_s >= safe_s:
                spare.append((file, entry.sponsor))
        return sorted(spare, key=lambda pair: pair[1] == self._me)


class FileDraft:
    """Writes a file and builds its tree. Methods raise OSError."""

    def __init__(self, path: Path) -> None:
        self._path = path
        self._leaf = begin_leaf()
        self._leaves = bytearray()
        self.size = 0
        self._flushed = 0
        path.touch(0o600)

    def write(self, pieces: Iterable[bytes]) -> None:
        with self._path.open("ab") as file:
            for piece in pieces:
                file.write(piece)
                self._hash(memoryview(piece))
                if self.size - self._flushed >= _FLUSH_BYTES:
                    begin_sync(file.fileno(), self._flushed)
                    self._flushed = self.size

    def _hash(self, rest: memoryview) -> None:
        while part := rest[: CHUNK_BYTES - self.size % CHUNK_BYTES]:
            self._leaf.update(part)
            self.size += len(part)
            rest = rest[len(part) :]
            if not self.size % CHUNK_BYTES:
                self._leaves += self._leaf.digest()
                self._leaf = begin_leaf()

    def finish(self) -> FileRef:
        """Make the file durable and read-only, with its paths beside it."""
        if self.size % CHUNK_BYTES or not self.size:
            self._leaves += self._leaf.digest()
        tree = StateTree(bytes(self._leaves))
        count = count_chunks(self.size)
        if count > 1:
            with self._path.with_suffix(".paths").open("wb") as paths:
                paths.writelines(
                    _encode_slot(tree.get_path(index), count) for index in range(count)
                )
        _make_final(self._path)
        return FileRef(tree.root, self.size)


def read_pieces(file: BinaryIO, size: int) -> Iterator[bytes]:
    """The rest of a file in pieces of `size` bytes; at least one."""
    yield file.read(size)
    while piece := file.read(size):
        yield piece


def digest_file(file: BinaryIO) -> bytes:
    """The SHA-256 of an open file, which is then at its start again."""
    digest = hashlib.sha256()
    for piece in read_pieces(file, CHUNK_BYTES):
        digest.update(piece)
    file.seek(0)
    return digest.digest()


def read_cached_chunk(path: Path, file: FileRef, index: int) -> FileChunk | None:
    """A chunk of a complete multi-chunk file, if it can be read without waiting for the disk."""
    size = _compute_slot_size(count_chunks(file.size))
    slot = _read_cached(f"{path}.paths", index * size, size)
    data = slot and _read_cached(path, index * CHUNK_BYTES, compute_chunk_size(file.size, index))
    if data:
        return FileChunk(file, index, data, _decode_slot(slot))
    return None


def _read_cached(path: Path | str, offset: int, size: int) -> bytes:
    """Returns nothing unless all the bytes are in memory, and the system can tell so."""
    if hasattr(os, "RWF_NOWAIT"):
        with suppress(OSError), open(path, "rb", buffering=0) as file:
            buffer = bytearray(size)
            if os.preadv(file.fileno(), [buffer], offset, os.RWF_NOWAIT) == size:
                return bytes(buffer)
    return b""


def read_chunk(path: Path, file: FileRef, index: int) -> FileChunk:
    """A chunk of a whole or a partial file. Raises OSError."""
    count = count_chunks(file.size)
    slot = b""
    try:
        data = _read_at(path, index * CHUNK_BYTES, CHUNK_BYTES)
    except FileNotFoundError:
        data = _read_at(path.with_suffix(".part"), index * CHUNK_BYTES, CHUNK_BYTES)
    if count > 1:
        size = _compute_slot_size(count)
        slot = _read_at(path.with_suffix(".paths"), index * size, size)
    return FileChunk(file, index, data, _decode_slot(slot))


def write_chunk(path: Path, chunk: FileChunk) -> None:
    """Add a proven chunk to a partial file. Raises OSError."""
    count = count_chunks(chunk.file.size)
    _write_at(path.with_suffix(".part"), chunk.index * CHUNK_BYTES, chunk.data)
    if count > 1:
        slot = _encode_slot(chunk.path, count)
        _write_at(path.with_suffix(".paths"), chunk.index * len(slot), slot)


def write_chunks(path: Path, chunks: Iterable[FileChunk]) -> None:
    for chunk in chunks:
        write_chunk(path, chunk)


def list_proven(path: Path, file: FileRef) -> set[int]:
    """The indexes of a partial file's chunks that match their Merkle paths. Each is checked, since
    a crash may have left any of them half written.
    """
    count = count_chunks(file.size)
    proven = set[int]()
    with suppress(FileNotFoundError), path.with_suffix(".paths").open("rb") as paths:
        for index, slot in enumerate(read_pieces(paths, _compute_slot_size(count))):
            if audit_path := _decode_slot(slot):
                data = _read_at(path.with_suffix(".part"), index * CHUNK_BYTES, CHUNK_BYTES)
                if is_chunk(file, index, data, audit_path):
                    proven.add(index)
    return proven


def complete(path: Path) -> None:
    """Turn a partial file that has all its chunks into a whole one. Raises OSError."""
    _make_final(path.with_suffix(".part"))
    path.with_suffix(".part").replace(path)


def _make_final(path: Path) -> None:
    """Sync a file and make it read-only.

    Everybody may read it, because a task may run as another user; the folder is private.
    """
    for target in (path, path.with_suffix(".paths")):
        if target is path or target.exists():
            with target.open("rb") as opened:
                os.fsync(opened.fileno())
    os.utime(path, (_FIXED_MTIME_S, _FIXED_MTIME_S))
    path.chmod(0o444)


def _compute_slot_size(count: int) -> int:
    """The bytes for one audit path in a file of `count` chunks: a length byte, then the hashes."""
    tree_depth = (count - 1).bit_length()
    return 1 + _HASH_BYTES * tree_depth


def _encode_slot(path: tuple[bytes, ...], count: int) -> bytes:
    return b"".join([len(path).to_bytes(), *path]).ljust(_compute_slot_size(count), b"\0")


def _decode_slot(slot: bytes) -> tuple[bytes, ...]:
    hash_count = int.from_bytes(slot[:1])
    last_whole_offset = len(slot) - _HASH_BYTES  # the slot may be truncated
    end = min(1 + _HASH_BYTES * hash_count, last_whole_offset + 1)
    return tuple(slot[offset : offset + _HASH_BYTES] for offset in range(1, end, _HASH_BYTES))


def _read_at(path: Path, offset: int, size: int) -> bytes:
    with path.open("rb", buffering=0) as file:
        return os.pread(file.fileno(), size, offset)


def _write_at(path: Path, offset: int, data: bytes) -> None:
    with open(os.open(path, os.O_WRONLY | os.O_CREAT, 0o600), "wb") as file:
        file.seek(offset)
        file.write(data)
        if len(data) == CHUNK_BYTES:
            begin_sync(file.fileno(), offset, len(data))
