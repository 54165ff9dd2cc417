"""A manifest lists the entries of a folder, or the changes that a command has made to one.

Content is stored in chunks. A chunk's key is the start of its SHA-256, and then its size. A recipe
is the concatenated keys of a file's chunks. A manifest is itself stored in chunks, and named by its
recipe, so a small change to a large folder sends little.
"""

import hashlib
import struct
from collections.abc import Iterable
from enum import IntEnum
from operator import attrgetter
from typing import Annotated

import msgspec

from econode.problem import InvalidSchema

CHUNK_BYTES_MAX = 256 << 10
MANIFEST_BYTES_MAX = 96 << 20
ENTRIES_MAX = 1_000_000
_MANIFEST_CHUNKS_MAX = 16_384
DEPTH_MAX = 100
_TARGET_BYTES_MAX = 4_096
PATH_BYTES_MAX = 3_000
_NAME_BYTES_MAX = 255
_KEY = struct.Struct(">20sI")
KEY_BYTES = _KEY.size
_FORBIDDEN_NAMES = frozenset({b"", b".", b".."})


class EntryKind(IntEnum):
    FILE = 0
    FOLDER = 1
    LINK = 2
    DELETED = 3


class ManifestEntry(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One relative path. `content` is a file's recipe, or a link's target."""

    path: bytes
    kind: EntryKind
    content: bytes = b""
    mode: Annotated[int, msgspec.Meta(ge=0, le=0o777)] = 0
    modified_ns: Annotated[int, msgspec.Meta(ge=0, le=(1 << 63) - 1)] = 0

    @property
    def recipe(self) -> bytes:
        return self.content if self.kind is EntryKind.FILE else b""


_DECODER = msgspec.msgpack.Decoder(
    Annotated[list[ManifestEntry], msgspec.Meta(max_length=ENTRIES_MAX)]
)


def make_key(chunk: bytes | memoryview) -> bytes:
    return _KEY.pack(hashlib.sha256(chunk).digest(), len(chunk))


def split_keys(recipe: bytes) -> list[bytes]:
    return [recipe[start : start + KEY_BYTES] for start in range(0, len(recipe), KEY_BYTES)]


def count_bytes(recipe: bytes) -> int:
    """The size of the content. Raises InvalidSchema for a malformed recipe."""
    if len(recipe) % KEY_BYTES:
        raise InvalidSchema(f"expected keys of {KEY_BYTES} bytes, got {len(recipe)} bytes")
    total: int = 0
    for _, size in _KEY.iter_unpack(recipe):
        if not 0 < size <= CHUNK_BYTES_MAX:
            raise InvalidSchema(f"expected a chunk of 1 to {CHUNK_BYTES_MAX} bytes, got {size}")
        total += size
    return total


def list_keys(entries: Iterable[ManifestEntry]) -> list[bytes]:
    """The distinct keys of the files' chunks, in order."""
    return list(dict.fromkeys(split_keys(b"".join(entry.recipe for entry in entries))))


def describe_version(entry: ManifestEntry) -> bytes:
    """A short digest of an entry's kind and content. Its time and its mode do not count."""
    return hashlib.sha256(bytes([entry.kind]) + entry.content).digest()[:20]


def is_valid_path(path: bytes) -> bool:
    parts = path.split(b"/")
    if len(path) > PATH_BYTES_MAX or len(parts) > DEPTH_MAX or b"\0" in path:
        return False
    return _FORBIDDEN_NAMES.isdisjoint(parts) and max(map(len, parts)) <= _NAME_BYTES_MAX


def check_size(recipe: bytes) -> None:
    """Raise InvalidSchema unless a manifest with this recipe is small enough to read."""
    if len(recipe) > KEY_BYTES * _MANIFEST_CHUNKS_MAX:
        raise InvalidSchema(f"expected a manifest of at most {_MANIFEST_CHUNKS_MAX} chunks")
    if (size := count_bytes(recipe)) > MANIFEST_BYTES_MAX:
        raise InvalidSchema(
            f"expected a manifest of at most {MANIFEST_BYTES_MAX} bytes, got {size}"
        )


def encode_manifest(entries: Iterable[ManifestEntry]) -> bytes:
    ordered = sorted(entries, key=attrgetter("path"))
    return msgspec.msgpack.encode(ordered) if ordered else b""


def decode_manifest(data: bytes, has_folder_times: bool = False) -> list[ManifestEntry]:
    """Decode entries that are sorted, distinct, and lie below no file or link. Raises
    InvalidSchema. Only a system's listing `has_folder_times`."""
    try:
        entries: list[ManifestEntry] = _DECODER.decode(data) if data else []
    except (msgspec.DecodeError, RecursionError) as error:
        raise InvalidSchema(f"the manifest cannot be read: {error}") from None
    previous = b""
    leaves = set[bytes]()
    checked_folder = b""
    for entry in entries:
        if entry.path <= previous or not is_valid_path(entry.path):
            raise InvalidSchema(f"expected sorted relative paths, got {entry.path[:80]!r}")
        previous = entry.path
        count_bytes(entry.recipe)  # raises for a malformed recipe
        if entry.kind is EntryKind.LINK and not _is_valid_target(entry.content):
            raise InvalidSchema(f"the link {entry.path[:80]!r} has no valid target")
        # A folder sorts before its entries, so one check holds for all that follow in it.
        folder = entry.path.rpartition(b"/")[0]
        if folder != checked_folder and entry.kind is not EntryKind.DELETED:
            if not leaves.isdisjoint(list_parents(entry.path)):
                raise InvalidSchema(f"{entry.path[:80]!r} lies below a file or a link")
            checked_folder = folder
        if entry.kind in (EntryKind.FILE, EntryKind.LINK):
            leaves.add(entry.path)
        elif entry.content or entry.mode or (entry.modified_ns and not has_folder_times):
            raise InvalidSchema(f"{entry.path[:80]!r} is no file, but has a file's fields")
    return entries


def _is_valid_target(target: bytes) -> bool:
    return 0 < len(target) <= _TARGET_BYTES_MAX and b"\0" not in target


def list_parents(path: bytes) -> list[bytes]:
    """The folders above a path, the nearest first."""
    parents = []
    while path := path.rpartition(b"/")[0]:
        parents.append(path)
    return parents
