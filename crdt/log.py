"""Authenticated logs: single-writer, hash-linked sequences of entries.

An entry holds items, which are opaque bytes here. Its header has their Merkle root (RFC 6962
section 2.1), so one item can be proven without the others. The header also has the previous entry's
hash. So a proof of a head, the hash of the entry at one position, proves all earlier entries too.

The author is a peer or a committee. A peer is identified by its 32-byte key, and proves a head by
its signature. A committee has a 16-byte id, and proves a head by a certificate: the signatures of a
quorum of its members. The proof is never part of the entry's hash, because nodes may hold
certificates with different sets of signers.
"""

import hashlib
from collections.abc import Sequence
from functools import lru_cache
from typing import Annotated

import msgspec

from identity import schema
from identity.schema import U63, Digest, TimeMs

ITEMS_MAX = 65_536
ITEM_BYTES_MAX = 1 << 20
HEADERS_CACHED_MAX = 64
GENESIS_PREVIOUS = bytes(32)
_LEAF_PREFIX = b"\x00"
_NODE_PREFIX = b"\x01"

HEAD_KIND = "head"
"""The kind of the statement that proves a head."""

Author = Annotated[bytes, msgspec.Meta(min_length=16, max_length=32)]


class Header(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The hashed part of an entry. `position` counts from 0, and `previous` is the hash of the
    entry before. `time_ms` is a peer's own clock, or the time on which a committee's members agree.
    """

    author: Author
    position: U63
    previous: Digest
    time_ms: TimeMs
    root: Digest

    def hash(self) -> bytes:
        return _hash_header(self)


@lru_cache(HEADERS_CACHED_MAX)  # cached, since the chain and the ledger both need each hash
def _hash_header(header: Header) -> bytes:
    return hashlib.sha256(schema.encode(header)).digest()


class Entry(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """A header with its items."""

    header: Header
    items: Annotated[tuple[bytes, ...], msgspec.Meta(max_length=ITEMS_MAX)]


class Head(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The signed statement: `author`'s entry at `position` has this hash."""

    author: Author
    position: U63
    hash: Digest


def append(
    author: bytes, position: int, previous: bytes, time_ms: int, items: Sequence[bytes]
) -> Entry:
    """Build the entry at `position` of a log. `previous` is the hash of the entry before it."""
    root = compute_root(items)
    return Entry(Header(author, position, previous, time_ms, root), tuple(items))


def hash_pairs(level: list[bytes]) -> list[bytes]:
    """The next level of a Merkle tree. A last hash without a sibling moves up unchanged."""
    paired = [
        hashlib.sha256(_NODE_PREFIX + level[i] + level[i + 1]).digest()
        for i in range(0, len(level) - 1, 2)
    ]
    unpaired = level[2 * len(paired) :]
    return paired + unpaired


def compute_root(items: Sequence[bytes]) -> bytes:
    """Merkle tree hash (RFC 6962 section 2.1) of `items`."""
    level = [hashlib.sha256(_LEAF_PREFIX + item).digest() for item in items]
    if not level:
        return hashlib.sha256(b"").digest()
    while len(level) > 1:
        level = hash_pairs(level)
    return level[0]


def compute_path(items: Sequence[bytes], index: int) -> tuple[bytes, ...]:
    """The audit path (RFC 6962 section 2.1.1) of `items[index]`, from the leaf up."""
    return compute_paths(items, (index,))[0]


def compute_paths(items: Sequence[bytes], indexes: Sequence[int]) -> list[tuple[bytes, ...]]:
    """The audit path of each of `indexes`; the tree is hashed once."""
    level = [hashlib.sha256(_LEAF_PREFIX + item).digest() for item in items]
    paths: list[list[bytes]] = [[] for _ in indexes]
    height = 0
    while len(level) > 1:
        for path, index in zip(paths, indexes, strict=True):
            sibling = (index >> height) ^ 1
            if sibling < len(level):
                path.append(level[sibling])
        level = hash_pairs(level)
        height = height + 1
    return [tuple(path) for path in paths]


def verify_path(item: bytes, index: int, count: int, path: Sequence[bytes], root: bytes) -> bool:
    """True when `path` proves `item` at `index` among `count` items under `root`."""
    if not 0 <= index < count:
        return False
    node = hashlib.sha256(_LEAF_PREFIX + item).digest()
    width = count
    rest = list(path)
    while width > 1:
        has_sibling = (index ^ 1) < width
        if has_sibling:
            if not rest:
                return False
            sibling = rest.pop(0)
            pair = sibling + node if index % 2 else node + sibling
            node = hashlib.sha256(_NODE_PREFIX + pair).digest()
        index = index // 2
        width = (width + 1) // 2
    return not rest and node == root
