"""Keeps the state of one running graph (a job of dependent tasks) in memory and on disk, and the
stored inputs and results that it needs."""

import contextlib
from collections.abc import Iterable

import trio

from crdt.tasks import TaskRow
from node.ledger.graph_notes import GraphStore, Order, State
from node.place import NodeContext
from node.replication.blob_store import BlobAbsent, BlobError, StoreFull
from node.replication.blobs import BlobUnavailable
from protocols.agents.quotes import Supply
from protocols.graphs.graph import GraphError, count_most
from protocols.graphs.inputs import Inputs, Place
from protocols.graphs.walk import ENDED, Walk

FETCH_SECONDS = 60.0
"""Time for the holders of a result, at each attempt."""


class Run:
    def __init__(self, node: NodeContext, store: GraphStore, order: Order, state: State) -> None:
        self.order, self.state = order, state
        graph = order.job.graph
        self.walk = Walk(graph, count_most(graph, order.job.files), state.progress)
        self.inputs = Inputs(order.job, self.walk.list_outputs)
        self.ending: set[Place] = set()
        """Tasks that have ended, whose results are being looked at."""
        self.waiting = ""
        """Why the next tasks cannot be opened, in words, since `waiting_since`."""
        self.waiting_since = 0.0
        self.paused_until = 0.0
        """By trio's clock."""
        self.sizes: dict[str, int] = {}
        """By step, the bytes of the largest input so far: prices depend on them."""
        self.supplies: dict[str, Supply] = {}
        """By step, who sold its work when its tasks were last opened."""
        self._node, self._store = node, store
        self._pinned: list[bytes] = []

    def keep(self) -> None:
        """Have the ledger note what is known now."""
        self._store.put(self.order.id, self.state)

    @property
    def has_ended(self) -> bool:
        return self.walk.state in ENDED

    def wait(self, reason: str) -> None:
        """Nothing can be opened now; empty: it can."""
        if not self.waiting:
            self.waiting_since = trio.current_time()
        self.waiting = reason

    # --- blobs --------------------------------------------------------------------------------

    def pin_all(self) -> None:
        """Keep the files and the results that are here until the graph has ended."""
        files = (file.digest for found in self.order.job.files.values() for file in found)
        self.pin({bytes.fromhex(digest) for digest in files})
        self.pin({item.output for _, item in self.walk.list_items() if item.output})

    def pin(self, digests: Iterable[bytes]) -> None:
        for digest in digests:
            with contextlib.suppress(BlobAbsent):
                self._node.blobs.store.store.pin(digest)
                self._pinned.append(digest)

    def unpin_all(self) -> None:
        """The results of its tasks make room last, as those of others do."""
        for digest in self._pinned:
            with contextlib.suppress(BlobError):
                self._node.blobs.store.store.unpin(digest)
        for _, item in self.walk.list_items():
            self._node.blobs.store.store.keep(item.output)
        self._pinned.clear()

    async def read(self, digests: Iterable[bytes]) -> dict[bytes, bytes]:
        """Blobs of this graph. Raises GraphError for one that is nowhere to be had."""
        found = {}
        for digest in digests:
            try:
                found[digest] = await self._node.blobs.store.get(digest)
            except BlobAbsent:
                found[digest] = await self._fetch_again(digest)
        return found

    async def _fetch_again(self, digest: bytes) -> bytes:
        for _, item in self.walk.list_items():
            if item.output == digest:
                row = await self._node.ledger.get_task(self.order.committee, item.task)
                if row is not None:
                    data = await self.fetch(row)
                    if data is not None:
                        return data
        raise GraphError(
            f"an input or result that the graph of tasks needs (blob {digest.hex()[:16]}) is not"
            " in this node's store any more"
        )

    async def fetch(self, row: TaskRow) -> bytes | None:
        """The result of a task, kept here until the graph has ended; None where no holder gives it
        now."""
        if row.output is None:
            return None
        me = self._node.key.public
        keys = [row.holders[i : i + 32] for i in range(0, len(row.holders), 32)]
        holders = [key for key in keys if key != me]
        with trio.move_on_after(FETCH_SECONDS):
            with contextlib.suppress(BlobUnavailable, BlobAbsent, StoreFull):
                data = await self._node.blobs.fetch(row.output, row.output_bytes, holders)
                self.pin([row.output])
                return data
        return None
