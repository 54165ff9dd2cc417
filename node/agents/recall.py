"""Finds in the blob store what an agent has sealed before a restart."""

from collections.abc import Sequence
from contextlib import suppress

import trio

from identity import cbor
from identity.errors import InvalidBytes
from node.agents.pack_runs import find_sealed_pack
from node.replication.async_blob_store import AsyncBlobStore
from node.replication.blob_store import BlobAbsent
from protocols.agents.plan import Output, Planner, Rejection
from protocols.economy.model import Duty

_REJECTION_BYTES = 512
"""No rejection's encoding is longer."""


async def recall_sealed(
    store: AsyncBlobStore, planner: Planner, duty: Duty, blobs: Sequence[tuple[bytes, int]]
) -> Output | Rejection | None:
    """Among these digests and sizes, the result or the rejection that opens the duty's seal."""
    if duty.items > 1:
        found = await find_sealed_pack(store, planner, duty, blobs)
    else:
        found = await trio.to_thread.run_sync(planner.find_sealed, duty, blobs)
    return found or await _find_rejection(store, planner, duty, blobs)


async def _find_rejection(
    store: AsyncBlobStore, planner: Planner, duty: Duty, blobs: Sequence[tuple[bytes, int]]
) -> Rejection | None:
    """A rejection is stored under the digest that is sealed for it, with size 0."""
    short = [(digest, 0) for digest, size in blobs if size <= _REJECTION_BYTES]
    if found := await trio.to_thread.run_sync(planner.find_sealed, duty, short):
        with suppress(BlobAbsent, InvalidBytes):
            match cbor.decode(await store.get(found.digest), size_max=_REJECTION_BYTES):
                case [_, str(code)]:
                    return Rejection(code)
    return None
