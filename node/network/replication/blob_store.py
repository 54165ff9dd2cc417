"""Content-addressed blobs in a folder: a blob's name is its SHA-256.

A blob is written to `partial/`, checked against its digest, synced and renamed to
`XX/<64 hex digits>`, so what stands under a name is whole. Only 32-byte digests name files: no
path comes from outside. The folder has one owner (the node's lock sees to it).

A file that is gone, shorter or altered counts as absent from then on: whoever needs the blob
fetches it again. No such thing ends the process.

`BlobStore` blocks and may be called from several threads; `async_blob_store.py` calls it from trio.
"""

import contextlib
import errno
import hashlib
import logging
import os
import re
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from itertools import islice
from pathlib import Path
from secrets import token_hex
from typing import Self

from econode.machine.syncing import sync_path
from identity.errors import EconodeError
from node.logger.lines import about
from node.machine import open_files
from node.machine.clock import read_clock_ms
from node.machine.sync_time import SyncTime
from node.network.replication.spare_blobs import SpareBlobs
from protocols.ledger.operations.operation import BLOB_BYTES_MAX

logger = logging.getLogger("econode.blobs")

DIGEST_BYTES = 32
WRITERS_MAX = 128
BLOCK_BYTES = 4_096
"""The size of a disk block. Even a tiny blob occupies one, as well as memory in the index.

So the number of plain blobs (those neither pinned nor paid for) is limited to the quota divided by
this size, or to `PLAIN_MIN` if that is more.
"""
PLAIN_MIN = 16_384
_PARTIAL = "partial"
_READ_BYTES = 1 << 20
_FOLDER = re.compile("[0-9a-f]{2}")
_FILE = re.compile("[0-9a-f]{64}")


class BlobError(EconodeError):
    """A caller's mistake, such as a malformed digest or a range outside the blob."""


class BlobAbsent(EconodeError):
    """The store does not hold this blob (any more)."""


class BlobCorrupt(BlobAbsent):
    """Bytes whose SHA-256 is not the digest. They are gone from the store."""


class StoreFull(EconodeError):
    """A blob cannot be stored: pinned blobs and open writers fill the quota, or a write failed."""


@dataclass(slots=True)
class _Entry:
    size: int
    used_s: float  # the time of last use, also stored as the file's mtime


class BlobWriter:
    """One blob that is being written. Chunks may come in any order. `finish` or `abort` ends it.

    As a context manager it aborts unless finished. One thread at a time.
    """

    def __init__(self, store: BlobStore, digest: bytes, size: int, path: Path) -> None:
        self._store = store
        self._path = path
        self._chunks: dict[int, int] = {}  # offset -> length
        self._descriptor: int | None = os.open(path, os.O_RDWR | os.O_CREAT | os.O_EXCL, 0o600)
        self.digest = digest
        self.size = size

    def write(self, offset: int, data: bytes) -> None:
        """Put `data` at `offset`. The same chunk again is ignored.

        Raises BlobError outside the blob or across another chunk, StoreFull (and aborts) when
        the disk is full.
        """
        descriptor = self._get_descriptor()
        if self._chunks.get(offset) == len(data):
            return
        end = offset + len(data)
        if offset < 0 or not data or end > self.size:
            raise BlobError(
                f"bytes {offset} to {end} of a blob of {self.size} bytes were requested or sent,"
                " which is outside that stored file"
            )
        if any(start < end and offset < start + size for start, size in self._chunks.items()):
            raise BlobError(
                f"bytes {offset} to {end} overlap another chunk of the file being received"
            )
        with self._disk_errors():
            view = memoryview(data)
            while view:
                written = os.pwrite(descriptor, view, end - len(view))
                view = view[written:]
        self._chunks[offset] = len(data)

    def finish(self, *, pin: bool = False) -> None:
        """Verify the blob, sync it and move it to its final name.

        Raises BlobError if bytes are missing; the writer can then still be used. Raises BlobCorrupt
        or StoreFull after aborting the writer.
        """
        for error in finish_all([self], pin=pin).values():
            raise error

    def _verify(self) -> None:
        descriptor = self._get_descriptor()
        missing = self.size - sum(self._chunks.values())
        if missing:
            raise BlobError(f"{missing} bytes of the blob are not written yet")
        if _hash_of(descriptor) != self.digest:
            self.abort()
            raise BlobCorrupt(
                f"these bytes are not blob {self.digest.hex()}: the received data has another hash"
            )
        self._store._make_folder(self.digest)

    def _start_sync(self) -> None:
        if hasattr(os, "posix_fadvise"):  # makes Linux start writing the pages
            os.posix_fadvise(self._get_descriptor(), 0, 0, os.POSIX_FADV_DONTNEED)

    def _sync(self) -> None:
        began_s = time.perf_counter()
        os.fsync(self._get_descriptor())
        self._store.sync_time.note(began_s)

    def _close(self) -> None:
        sync_path(os.path.dirname(self._store._path(self.digest)))
        os.close(self._get_descriptor())
        self._descriptor = None

    def abort(self) -> None:
        """Drop what was written. Safe to repeat."""
        if self._descriptor is not None:
            os.close(self._descriptor)
            self._descriptor = None
            self._path.unlink(missing_ok=True)
            self._store._release(self)

    def _get_descriptor(self) -> int:
        if self._descriptor is None:
            raise BlobError("the file can no longer be written to the store: its writer has ended")
        return self._descriptor

    @contextlib.contextmanager
    def _disk_errors(self) -> Iterator[None]:
        """Turn any disk error into StoreFull, and abort the writer."""
        try:
            yield
        except OSError as error:
            self.abort()
            raise _to_store_full(error) from error

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.abort()


def finish_all(
    writers: Sequence[BlobWriter], *, pin: bool = False
) -> dict[BlobWriter, EconodeError]:
    """`BlobWriter.finish` for several writers of one store. Returns the error of each that failed.

    Each step is done for all writers before the next, so that the disk writes them together.
    """
    failed: dict[BlobWriter, EconodeError] = {}

    def run_step(step: Callable[[BlobWriter], None]) -> None:
        for writer in (other for other in writers if other not in failed):
            try:
                with writer._disk_errors():
                    step(writer)
            except (BlobError, BlobCorrupt, StoreFull) as error:
                failed[writer] = error

    def sync_new_folders(writer: BlobWriter) -> None:
        synced = writer._store._synced_folders
        if writer.digest[0] not in synced:
            sync_path(writer._store._folder)
            synced.update(other.digest[0] for other in writers if other not in failed)

    run_step(BlobWriter._verify)
    if len(writers) > 1:
        run_step(BlobWriter._start_sync)
    run_step(BlobWriter._sync)
    run_step(sync_new_folders)
    run_step(lambda writer: writer._store._commit(writer, pin))
    run_step(BlobWriter._close)
    return failed


class BlobStore:
    """The store in `folder`, made if absent, of at most `bytes_max` bytes (open writers count).

    When it is full, unpinned blobs are evicted in the order of `SpareBlobs`, at a cost that does
    not grow with the store. Pins are counted and live in memory: after a start, the caller must pin
    its blobs again before it writes.
    """

    def __init__(
        self, folder: Path, *, bytes_max: int, blob_bytes_max: int = BLOB_BYTES_MAX
    ) -> None:
        self._folder = folder
        self._bytes_max = bytes_max
        self._blob_bytes_max = min(blob_bytes_max, bytes_max)
        self._plain_max = max(PLAIN_MIN, bytes_max // BLOCK_BYTES)
        self._lock = threading.RLock()
        self._entries: dict[bytes, _Entry] = {}
        self.spare = SpareBlobs()
        self.sync_time = SyncTime()
        self._pins: dict[bytes, int] = {}
        """Pin counts by digest, including those of blobs that were lost after pinning."""
        self._stored_bytes = self._evictable_bytes = self._reserved_bytes = 0
        self._writers: set[BlobWriter] = set()
        self._synced_folders: set[int] = set()  # each by the first byte of its digests
        (folder / _PARTIAL).mkdir(mode=0o700, parents=True, exist_ok=True)
        for leftover in (folder / _PARTIAL).iterdir():
            leftover.unlink()
        scanned = {digest: entry for entry, digest in self._scan()}
        for digest in sorted(scanned, key=lambda digest: (scanned[digest].used_s, digest)):
            self._add(digest, scanned[digest])

    def _scan(self) -> Iterator[tuple[_Entry, bytes]]:
        with os.scandir(self._folder) as folders:
            names = [folder.name for folder in folders if _FOLDER.fullmatch(folder.name)]
        for name in names:
            with os.scandir(self._folder / name) as files:
                for file in files:
                    if _FILE.fullmatch(file.name) and file.name.startswith(name):
                        status = file.stat()
                        yield _Entry(status.st_size, status.st_mtime), bytes.fromhex(file.name)

    def _path(self, digest: bytes) -> str:
        name = digest.hex()
        return f"{self._folder}/{name[:2]}/{name}"

    # --- what is here -----------------------------------------------------------------------

    def _add(self, digest: bytes, entry: _Entry) -> None:
        self._unindex(digest)
        self._entries[digest] = entry
        self._stored_bytes += entry.size
        if digest not in self._pins:
            self.spare.add(digest)
            self._evictable_bytes += entry.size

    def _unindex(self, digest: bytes) -> None:
        """Remove a blob from the index. The caller deletes its file."""
        entry = self._entries.pop(digest, None)
        if entry is None:
            return
        self._stored_bytes -= entry.size
        if digest in self.spare:
            self.spare.remove(digest)
            self._evictable_bytes -= entry.size

    def _remove(self, digest: bytes) -> None:
        self._unindex(digest)
        self.spare.forget(digest)
        with contextlib.suppress(OSError):  # a file left over is found at the next start
            os.unlink(self._path(digest))

    def _remove_lost(self, digest: bytes, reason: str) -> None:
        """Remove a blob whose file is missing or damaged, and log that."""
        with self._lock:
            if digest not in self._entries:
                return  # reported already, or evicted in the middle of a read
            self._remove(digest)
        logger.warning(
            "blob %s was lost on disk (%s); it is fetched from others when it is needed",
            digest.hex()[:16],
            reason,
            extra=about("blob_lost", blob=digest.hex()),
        )

    def _touch(self, digest: bytes) -> bool:
        """Mark a blob as used now. Returns False if it is absent or its file is gone."""
        with self._lock:
            entry = self._entries.get(digest)
            if entry is None:
                return False
            entry.used_s = read_clock_ms() / 1_000
            try:
                os.utime(self._path(digest), (entry.used_s, entry.used_s))
            except FileNotFoundError:
                self._remove_lost(digest, "its file is gone")
                return False
            except OSError:
                pass  # a read-only disk
            if digest in self.spare:
                self.spare.touch(digest)
            return True

    # --- in ---------------------------------------------------------------------------------

    def put(self, data: bytes, *, pin: bool = False) -> bytes:
        """Store `data` durably and return its digest. Raises BlobError (too large), StoreFull.

        If the blob is already stored, only its time of last use is renewed. With `pin`, the blob is
        pinned before it can be evicted.
        """
        return self.put_all([data], pin=pin)[0]

    def put_all(self, blobs: Sequence[bytes], *, pin: bool = False) -> list[bytes]:
        """`put` for several blobs, which share syncs. If one fails, others may be stored."""
        digests = [hashlib.sha256(data).digest() for data in blobs]
        writers = []
        with contextlib.ExitStack() as stack:
            for digest, data in dict(zip(digests, blobs, strict=True)).items():
                with self._lock:
                    is_stored = self._touch(digest)
                    if is_stored and pin:
                        self.pin(digest)
                if not is_stored:
                    writers.append(stack.enter_context(self.begin(digest, len(data))))
                    if data:
                        writers[-1].write(0, data)
            for error in finish_all(writers, pin=pin).values():
                raise error
        return digests

    def begin(self, digest: bytes, size: int) -> BlobWriter:
        """A writer for a blob of `size` bytes, whose room is reserved.

        Raises BlobError and StoreFull.
        """
        _validate_digest(digest)
        if not 0 <= size <= self._blob_bytes_max:
            raise BlobError(
                f"a blob (a task's input or result) of {size} bytes is too large: expected at most"
                f" {self._blob_bytes_max}"
            )
        with self._lock:
            if len(self._writers) >= WRITERS_MAX or not open_files.has_room():
                raise StoreFull(
                    f"the store of task inputs and results is busy: {len(self._writers)} blobs are"
                    " being written already"
                )
            self._evict_for(size)
            path = self._folder / _PARTIAL / token_hex(16)
            try:
                writer = BlobWriter(self, digest, size, path)
            except OSError as error:
                raise _to_store_full(error) from error
            self._writers.add(writer)
            self._reserved_bytes += size
            return writer

    def _evict_for(self, size: int) -> None:
        lacking = self.bytes_used + size - self._bytes_max
        if lacking > self._evictable_bytes:
            raise StoreFull(
                f"{size} bytes do not fit: the blob store takes {self._bytes_max}, and"
                f" {self.bytes_used - self._evictable_bytes} of them are needed by running"
                " tasks. Wait"
                " until some end, or raise [storage] blob_store_bytes_max"
            )
        while lacking > 0:
            digest = self.spare.pick()
            lacking -= self._entries[digest].size
            self._remove(digest)
        if self.spare.plain and len(self.spare.plain) + len(self._writers) >= self._plain_max:
            self._remove(self.spare.pick())

    def _make_folder(self, digest: bytes) -> None:
        """Create the subfolder for this blob, if it is missing."""
        if not os.path.isdir(folder := os.path.dirname(self._path(digest))):
            self._synced_folders.discard(digest[0])
            Path(folder).mkdir(mode=0o700, exist_ok=True)

    def _commit(self, writer: BlobWriter, pin: bool) -> None:
        """Move a verified file to its final name, and index it. The caller then syncs the
        folder.
        """
        path = self._path(writer.digest)
        now_s = read_clock_ms() / 1_000
        os.utime(writer._path, (now_s, now_s))
        with self._lock:
            os.rename(writer._path, path)
            self._release(writer)
            self._add(writer.digest, _Entry(writer.size, now_s))
            if pin:
                self.pin(writer.digest)

    def _release(self, writer: BlobWriter) -> None:
        with self._lock:
            if writer in self._writers:
                self._writers.discard(writer)
                self._reserved_bytes -= writer.size

    # --- out --------------------------------------------------------------------------------

    def get(self, digest: bytes) -> bytes:
        """The whole blob, checked. Raises BlobAbsent, BlobCorrupt (and removes it)."""
        data = self.read(digest, 0, self.size(digest))
        if hashlib.sha256(data).digest() != digest:
            self._remove_lost(digest, "its bytes are damaged")
            raise BlobCorrupt(f"blob {digest.hex()} (a task's input or result) was damaged on disk")
        self._touch(digest)
        return data

    def read(self, digest: bytes, offset: int, size: int) -> bytes:
        """A part of the blob, not checked against the digest. Raises BlobError, BlobAbsent."""
        total = self.size(digest)
        if offset < 0 or size < 0 or offset + size > total:
            raise BlobError(
                f"bytes {offset} to {offset + size} of a blob of {total} bytes were requested or"
                " sent, which is outside that stored file"
            )
        try:
            with open(self._path(digest), "rb", buffering=0) as file:
                data = os.pread(file.fileno(), size, offset)
        except OSError as error:
            if error.errno in (errno.EMFILE, errno.ENFILE):
                raise BlobAbsent(
                    f"blob {digest.hex()} (a task's input or result) cannot be opened: {error}"
                ) from None
            self._remove_lost(digest, error.strerror or str(error))
            raise BlobAbsent(
                f"no blob {digest.hex()} (a task's input or result) is stored on this node"
            ) from None
        if len(data) != size:
            self._remove_lost(digest, "its file is too short")
            raise BlobCorrupt(f"blob {digest.hex()} (a task's input or result) was cut off on disk")
        return data

    def has(self, digest: bytes) -> bool:
        return _validate_digest(digest) in self._entries

    def size(self, digest: bytes) -> int:
        """Bytes of the blob. Raises BlobAbsent."""
        entry = self._entries.get(_validate_digest(digest))
        if entry is None:
            raise BlobAbsent(
                f"no blob {digest.hex()} (a task's input or result) is stored on this node"
            )
        return entry.size

    def list_newest(self, count_max: int) -> list[tuple[bytes, int]]:
        """Digest and size of the blobs that were stored last, the newest first."""
        with self._lock:
            newest = islice(reversed(self._entries.items()), count_max)
            return [(digest, entry.size) for digest, entry in newest]

    @property
    def bytes_used(self) -> int:
        """Bytes of all blobs, and of those being written."""
        return self._stored_bytes + self._reserved_bytes

    # --- how long ---------------------------------------------------------------------------

    def pin(self, digest: bytes) -> None:
        """Protect the blob from eviction until a matching `unpin`. Raises BlobAbsent."""
        with self._lock:
            size = self.size(digest)
            self._pins[digest] = self._pins.get(digest, 0) + 1
            if digest in self.spare:
                self.spare.remove(digest)
                self._evictable_bytes -= size

    def unpin(self, digest: bytes) -> None:
        """Undo one `pin`, even if the blob was lost meanwhile.

        Without a pin, raises BlobError, or BlobAbsent if there is no blob either.
        """
        with self._lock:
            if digest not in self._pins:
                self.size(digest)  # raises BlobAbsent if there is no such blob
                raise BlobError(
                    f"blob {digest.hex()} is not pinned (protected from deletion), so it cannot be"
                    " unpinned"
                )
            self._pins[digest] -= 1
            if not self._pins[digest]:
                del self._pins[digest]
                if digest in self._entries:
                    self.spare.add(digest)
                    self._evictable_bytes += self._entries[digest].size

    def keep(self, digest: bytes) -> None:
        """Mark a stored blob as paid for by this node, so that it is evicted last."""
        with self._lock:
            if digest in self._entries:
                self.spare.keep(digest)

    def expire(self, now_s: float, retention_s: float) -> int:
        """Remove unpinned blobs unused since `now_s - retention_s` (Unix); returns the count."""
        with self._lock:
            cutoff_s = now_s - retention_s
            old = [digest for digest in self.spare if self._entries[digest].used_s < cutoff_s]
        count = 0
        for digest in old:  # other threads get the lock between removals
            with self._lock:
                if digest in self.spare and self._entries[digest].used_s < cutoff_s:
                    self._remove(digest)
                    count += 1
        return count


def _to_store_full(error: OSError) -> StoreFull:
    """Convert a disk error to StoreFull."""
    if error.errno in (errno.ENOSPC, errno.EDQUOT, errno.EFBIG):
        return StoreFull(f"the disk is full: {error.strerror}")
    return StoreFull(f"the disk takes no blob: {error.strerror or error}")


def _validate_digest(digest: bytes) -> bytes:
    if not isinstance(digest, bytes) or len(digest) != DIGEST_BYTES:
        raise BlobError(f"expected a SHA-256 digest of {DIGEST_BYTES} bytes")
    return digest


def _hash_of(descriptor: int) -> bytes:
    digest = hashlib.sha256()
    offset = 0
    while part := os.pread(descriptor, _READ_BYTES, offset):
        digest.update(part)
        offset += len(part)
    return digest.digest()
