"""A file as chunks under one Merkle root, and the members that are to hold it.

The tree is that of `protocols.state_tree`, over larger chunks.
"""

import hashlib
from collections.abc import Iterable, Sequence

from crdt.facts.tasks import FileRef
from crdt.log import verify_path

CHUNK_BYTES = 256 << 10
"""The size of every chunk but the last."""
FILE_BYTES_MAX = 64 << 30
CHUNKS_MAX = FILE_BYTES_MAX // CHUNK_BYTES
PATH_MAX = (CHUNKS_MAX - 1).bit_length()
RANKED_MAX = 16
"""The most members that are asked to hold a file, or asked for it."""


def count_chunks(size: int) -> int:
    """The chunks of a file of `size` bytes. An empty file has one."""
    return max(1, -(-size // CHUNK_BYTES))


def compute_chunk_size(size: int, index: int) -> int:
    return min(CHUNK_BYTES, size - index * CHUNK_BYTES)


def is_chunk(file: FileRef, index: int, data: bytes, path: Sequence[bytes]) -> bool:
    """Whether `path` proves `data` to be the file's chunk at `index`."""
    return len(data) == compute_chunk_size(file.size, index) and verify_path(
        data, index, count_chunks(file.size), path, file.root
    )


def rank_holders(root: bytes, members: Iterable[bytes]) -> list[bytes]:
    """The members that should store a file, the first choice first (rendezvous hashing). When a
    member joins or leaves, the order of the others stays the same.
    """
    ranked = sorted(
        members, key=lambda key: hashlib.sha256(b"econode/holder" + root + key).digest()
    )
    return ranked[:RANKED_MAX]
