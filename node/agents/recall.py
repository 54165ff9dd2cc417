"""After a restart, finds in the blob store the result that a seller had committed to.

A seller first submits only a hash of its result, the commitment ("seal"), and reveals the result
later. Finding the stored result lets it do so without running the task again.

If the seller's program refused the task's input, the seller has committed to a rejection instead:
an error code that every honest machine gives. A `Duty` is an action that the task expects of this
node, and holds the commitment.
"""

from collections.abc import Sequence
from contextlib import suppress

import trio

from identity import cbor
from identity.errors import InvalidBytes
from node.agents.pack_runs import find_committed_pack
from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import BlobAbsent
from protocols.agents.findings import HeldOutput, InputRejection
from protocols.agents.plan import Planner
from protocols.ledger.duties import Duty

_REJECTION_BYTES = 512
"""An upper bound on the size of an encoded rejection; larger blobs are not searched."""


async def find_committed_result(
    store: AsyncBlobStore, planner: Planner, duty: Duty, blobs: Sequence[tuple[bytes, int]]
) -> HeldOutput | InputRejection | None:
    """The result or rejection that matches the duty's commitment, or None.

    `blobs` are the digests and sizes of the stored blobs to search.
    """
    if duty.items > 1:
        output = await find_committed_pack(store, planner, duty, blobs)
    else:
        output = await trio.to_thread.run_sync(planner.find_sealed, duty, blobs)
    return output or await _find_rejection(store, planner, duty, blobs)


async def _find_rejection(
    store: AsyncBlobStore, planner: Planner, duty: Duty, blobs: Sequence[tuple[bytes, int]]
) -> InputRejection | None:
    """Find the stored rejection that the seller committed to.

    The commitment to a rejection is computed from its digest and a size of 0.
    """
    candidates = [(digest, 0) for digest, size in blobs if size <= _REJECTION_BYTES]
    if output := await trio.to_thread.run_sync(planner.find_sealed, duty, candidates):
        with suppress(BlobAbsent, InvalidBytes):
            match cbor.decode(await store.get(output.digest), size_max=_REJECTION_BYTES):
                case [_, str(code)]:
                    return InputRejection(code)
    return None
