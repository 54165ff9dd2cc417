"""Content-defined chunking (FastCDC): an insertion into a file changes only the chunks near it."""

import os
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from io import BytesIO
from itertools import islice

from pyfastcdc import FastCDC

from econode.exec.formats.manifest import (
    CHUNK_BYTES_MAX,
    KEY_BYTES,
    ManifestEntry,
    count_bytes,
    make_key,
)
from econode.exec.formats.messages import BATCH_BYTES, ENCLOSED_BYTES_MAX
from econode.machine.syncing import begin_sync

READ_FLAGS = os.O_RDONLY | os.O_NOFOLLOW | os.O_NONBLOCK
_CREATE_FLAGS = os.O_WRONLY | os.O_CREAT | os.O_EXCL | os.O_NOFOLLOW
_CHUNK_BYTES_MIN = 8 << 10
_CUTTER = FastCDC(32 << 10, min_size=_CHUNK_BYTES_MIN, max_size=CHUNK_BYTES_MAX)
_COARSE_CUTTER = FastCDC(192 << 10, min_size=160 << 10, max_size=CHUNK_BYTES_MAX)
_COARSE_BYTES = 1 << 30
"""Larger files get larger chunks, since each key takes memory on both sides."""
_READ_BYTES = 2 << 20
_BATCH_KEYS = 8_192
LARGE_BYTES = 8 << 20
"""From this size on, a file is worth threads and a further round trip."""
_HASHING_THREADS = 3
_CHUNKS_PER_GROUP = 16

Stamp = tuple[int, int, int, int]


def make_stamp(status: os.stat_result) -> Stamp:
    """Numbers that change whenever a file does."""
    return status.st_ino, status.st_size, status.st_mtime_ns, status.st_ctime_ns


def cut_file(descriptor: int, size: int) -> Iterator[bytes]:
    """The chunks of an open file's first `size` bytes. Raises OSError."""
    return cut_stream(partial(os.read, descriptor), size)


def hash_file(descriptor: int, size: int) -> Iterable[tuple[bytes, bytes]]:
    """The key and the content of each of `cut_file`'s chunks. Large files use several cores."""
    if 0 < size <= _CHUNK_BYTES_MIN and len(chunk := os.pread(descriptor, size, 0)) == size:
        return [(make_key(chunk), chunk)]
    chunks = cut_file(descriptor, size)
    return _add_keys(chunks) if size < LARGE_BYTES else _hash_in_threads(chunks)


def _hash_in_threads(chunks: Iterator[bytes]) -> Iterator[tuple[bytes, bytes]]:
    from concurrent.futures import Future, ThreadPoolExecutor  # slow to import

    under_way = deque[Future[list[tuple[bytes, bytes]]]]()
    with ThreadPoolExecutor(_HASHING_THREADS) as threads:
        while group := list(islice(chunks, _CHUNKS_PER_GROUP)):
            under_way.append(threads.submit(_add_keys, group))
            if len(under_way) > _HASHING_THREADS:
                yield from under_way.popleft().result()
        for hashed in under_way:
            yield from hashed.result()


def _add_keys(chunks: Iterable[bytes]) -> list[tuple[bytes, bytes]]:
    return [(make_key(chunk), chunk) for chunk in chunks]


def cut_bytes(data: bytes) -> tuple[bytes, dict[bytes, bytes]]:
    """The recipe of `data` (its chunks' keys, concatenated), and its chunks by their keys."""
    pairs = [(make_key(chunk), chunk) for chunk in cut_stream(BytesIO(data).read, len(data))]
    return b"".join(key for key, _ in pairs), dict(pairs)


def cut_stream(read: Callable[[int], bytes], size: int) -> Iterator[bytes]:
    cutter = _COARSE_CUTTER if size > _COARSE_BYTES else _CUTTER
    rest = b""
    while size > 0 and (more := read(min(size, _READ_BYTES))):
        size -= len(more)
        rest += more
        if len(rest) > _CHUNK_BYTES_MIN:
            *whole, rest = (bytes(chunk.data) for chunk in cutter.cut_buf(rest))
            yield from whole
    if rest:
        yield rest


def batch_keys(keys: Iterable[bytes]) -> Iterator[list[bytes]]:
    """Group keys so that each group's chunks fit into one message."""
    batch: list[bytes] = []
    size = 0
    for key in keys:
        batch.append(key)
        size += count_bytes(key)
        if size >= BATCH_BYTES or len(batch) >= _BATCH_KEYS:
            yield batch
            batch = []
            size = 0
    if batch:
        yield batch


def choose_enclosed(manifest_keys: list[bytes], file_keys: list[bytes]) -> list[bytes]:
    """The keys of the chunks to send unasked. A part of either list would save no round trip."""
    for keys in (manifest_keys + file_keys, manifest_keys):
        if len(keys) <= _BATCH_KEYS and count_bytes(b"".join(keys)) <= ENCLOSED_BYTES_MAX:
            return keys
    return []


def write_file(
    path: bytes,
    entry: ManifestEntry,
    chunks: Iterator[bytes],
    owner: tuple[int, int] | None,
    is_synced_later: bool = False,
) -> Stamp:
    """Create the entry's file, consuming as many of the `chunks` as it needs."""
    descriptor = os.open(path, _CREATE_FLAGS, 0o600)
    size = flushed = 0
    try:
        for chunk in islice(chunks, len(entry.content) // KEY_BYTES):
            if os.write(descriptor, chunk) != len(chunk):
                raise OSError(0, "the disk is full")
            size += len(chunk)
            if is_synced_later and size - flushed >= LARGE_BYTES:
                begin_sync(descriptor, flushed)
                flushed = size
        return finish_file(descriptor, entry, owner)
    finally:
        os.close(descriptor)


def finish_file(descriptor: int, entry: ManifestEntry, owner: tuple[int, int] | None) -> Stamp:
    """Give a written file its owner, and the entry's mode and time."""
    if owner is not None:
        os.fchown(descriptor, *owner)
    os.fchmod(descriptor, entry.mode)
    os.utime(descriptor, ns=(entry.modified_ns, entry.modified_ns))
    return make_stamp(os.fstat(descriptor))
