"""Answers peers that catch up, with batches and state snapshots from the ledger.

A peer that is behind asks for the batches (log entries) that it missed. If it is far behind, it
asks for a snapshot of the committee's state instead, and downloads that in chunks.
"""

from identity import schema
from node.ledger.epoch_ends import read_ends
from node.ledger.ledger import Ledger
from node.ledger.served import read_committed, read_previous_hash
from protocols.ledger.proofs.light import EpochEnd
from protocols.messages import (
    BATCHES_MAX,
    EPOCHS_OFFERED_MAX,
    FRAME_BYTES_MAX,
    Batches,
    Hop,
    OfferState,
)
from protocols.pbft.state_server import give_chunks
from protocols.state_tree import StateTree
from protocols.step import Serve, ServeBatches, ServeChunks, ServeOffer

BYTES_MAX = FRAME_BYTES_MAX // 2
TREES_MAX = 4
"""The number of recently requested snapshots whose Merkle trees are cached."""


class Serving:
    """Answers one catch-up request at a time. The consensus core limits each peer's requests."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._trees: dict[tuple[bytes, int], StateTree] = {}

    async def answer(self, serve: Serve) -> list[Hop]:
        """The peer messages that answer a request. Raises LedgerError."""
        match serve:
            case ServeBatches():
                return [await self._find_batches(serve)]
            case ServeOffer():
                return await self._offer_snapshot(serve)
            case ServeChunks():
                return await self._find_chunks(serve)

    async def _find_batches(self, serve: ServeBatches) -> Batches:
        """The requested batches; empty if the first is not stored, so the peer asks elsewhere."""
        batches = await read_committed(
            self._ledger, serve.committee, serve.start, count_max=BATCHES_MAX, bytes_max=BYTES_MAX
        )
        previous = (
            await read_previous_hash(self._ledger, serve.committee, serve.start) if batches else b""
        )
        return Batches(committee=serve.committee, batches=tuple(batches), previous=previous)

    async def _offer_snapshot(self, serve: ServeOffer) -> list[Hop]:
        states = await self._ledger.read_snapshots(serve.committee)
        ends: list[EpochEnd] = []
        if states and serve.epoch is not None:
            bounds = {"bytes_max": BYTES_MAX, "count_max": EPOCHS_OFFERED_MAX}
            ends = await read_ends(self._ledger, serve.committee, serve.epoch, **bounds)
        if not states or (states[0].position <= serve.after and not ends):
            return []
        state = states[0]
        return [
            OfferState(
                committee=serve.committee,
                certificate=state.certificate,
                size=state.size,
                root=state.root,
                epochs=tuple(map(schema.encode, ends)),
            )
        ]

    async def _find_chunks(self, serve: ServeChunks) -> list[Hop]:
        """The requested chunks of a snapshot; without data if the snapshot is gone."""
        slot = (serve.committee, serve.position)
        tree = await self._get_tree(*slot)
        chunks = {} if tree is None else await self._ledger.read_chunks(*slot, serve.chunks)
        return list(give_chunks(serve, tree, chunks))

    async def _get_tree(self, committee: bytes, position: int) -> StateTree | None:
        tree = self._trees.get((committee, position))
        if tree is None:
            state = await self._ledger.get_snapshot(committee, position)
            if state is None:
                return None
            tree = self._trees[committee, position] = StateTree(state.leaves)
            if len(self._trees) > TREES_MAX:
                del self._trees[next(iter(self._trees))]
        return tree
