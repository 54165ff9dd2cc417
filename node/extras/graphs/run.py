"""Keeps the state of one running graph (a job of dependent tasks) in memory and on disk.

It also pins and reads the blobs (stored inputs and results) that the graph needs. An item is one
input of a step, and a pack is one task that runs many items.
"""

import contextlib
import hashlib
from collections.abc import Iterable

import trio

from crdt.tasks import TaskRow
from econode.formats.pack_format import ItemResult, decode_results
from node import place
from node.ledger.graph_notes import GraphState, GraphStore, StoredGraphOrder
from node.network.replication.blob_store import BlobAbsent, BlobError, StoreFull
from node.network.replication.blobs import BlobUnavailable
from node.place import NodeContext
from node.tasks.jobs.store import TrackedJob
from protocols.extras.graphs.graph import GraphError, count_most
from protocols.extras.graphs.inputs import Inputs, Place
from protocols.extras.graphs.walk import ENDED, GraphWalk
from protocols.tasks.quotes import SellerSupply

FETCH_SECONDS = 60.0
"""The time limit of one attempt to fetch a result from its holders."""


class GraphRun:
    def __init__(
        self, node: NodeContext, store: GraphStore, order: StoredGraphOrder, state: GraphState
    ) -> None:
        self.order = order
        self.state = state
        graph = order.job.graph
        self.walk = GraphWalk(graph, count_most(graph, order.job.files), state.progress)
        self.inputs = Inputs(order.job, self.walk.list_outputs)
        self.ending: set[Place] = set()
        """The items whose tasks have ended, and whose results are being collected."""
        self.waiting = ""
        """The reason why the next tasks cannot be opened, since `waiting_since`; or ""."""
        self.waiting_since = 0.0
        self.paused_until = 0.0
        """No task is opened before this time, by trio's clock."""
        self.costs: dict[str, int] = {}
        """For each step, the last cost per input that exceeded the estimate. Later estimates are at
        least this high.
        """
        self.job: TrackedJob | None = None
        self.supplies: dict[str, SellerSupply] = {}
        """By step, the cached sellers and prices of its capability."""
        self.began: dict[str, float] = {}
        """By step, when this node first saw one of its tasks opened, by trio's clock."""
        self._node = node
        self._store = store
        self._packed = {
            item.output: (item.task, item.number)
            for _, item in self.walk.list_items()
            if item.output and item.number is not None
        }
        """Where each result of a packed item is: maps the result's digest to the pack's task id and
        the item's index in the pack. The blob store holds only whole packs.
        """
        self._decoded: tuple[bytes, list[ItemResult]] = (b"", [])
        """The pack that was read last, and its results."""
        self._pinned: list[bytes] = []

    def keep(self) -> None:
        """Queue the graph's current state for writing to the ledger."""
        self._store.put(self.order.id, self.state)

    def locate(self, committee: bytes) -> place.Place:
        """This node's state in the committee with that id; b"" means the graph's own committee."""
        return self._node.places[committee or self.order.committee]

    @property
    def has_ended(self) -> bool:
        return self.walk.state in ENDED

    def wait(self, reason: str) -> None:
        """Record why no task can be opened now; an empty `reason` means that tasks can."""
        if not self.waiting:
            self.waiting_since = trio.current_time()
        self.waiting = reason

    # --- blobs --------------------------------------------------------------------------------

    def pin_all(self) -> None:
        """Pin the graph's stored files and results until it has ended."""
        files = (file.digest for found in self.order.job.files.values() for file in found)
        self.pin({bytes.fromhex(digest) for digest in files})
        self.pin(self._list_results())

    def _list_results(self) -> dict[bytes, bytes]:
        """Map the digest of each result to the task that produced it. A pack has one entry, for the
        combined result of its items.
        """
        items = (item for _, item in self.walk.list_items() if item.number is None)
        packs = self.state.progress.packs.items()
        found = {item.output: item.task for item in items} | {p.output: id_ for id_, p in packs}
        return {output: task for output, task in found.items() if output}

    def pin(self, digests: Iterable[bytes]) -> None:
        for digest in digests:
            with contextlib.suppress(BlobAbsent):
                self._node.blobs.store.store.pin(digest)
                self._pinned.append(digest)

    def unpin_all(self) -> None:
        """Unpin the graph's blobs, so that the store may evict them. The results are marked to be
        evicted last, like the results of any other task.
        """
        for digest in self._pinned:
            with contextlib.suppress(BlobError):
                self._node.blobs.store.store.unpin(digest)
        for output in self._list_results():
            self._node.blobs.store.store.keep(output)
        self._pinned.clear()

    async def read(self, digests: Iterable[bytes]) -> dict[bytes, bytes]:
        """Read blobs of this graph, by digest.

        Raises GraphError if one cannot be found anywhere.
        """
        found = {}
        for digest in sorted(digests, key=lambda each: self._packed.get(each, (b"", 0))):
            if digest in self._packed:
                task, number = self._packed[digest]
                found[digest] = (await self._read_pack(task))[number][1]
            else:
                found[digest] = await self._read_blob(digest)
        return found

    def note_packed(self, task: bytes, number: int, payload: bytes) -> bytes:
        """Record that `payload` is the result of item `number` of the pack `task`; return its
        digest.
        """
        digest = hashlib.sha256(payload).digest()
        self._packed[digest] = (task, number)
        return digest

    async def list_leaves(self) -> dict[bytes, list[bytes]]:
        """By task, the Merkle leaves of the packs whose results are used. Raises GraphError."""
        items = (item for _, item in self.walk.list_items() if item.number is not None)
        leaves = {}
        for task in dict.fromkeys(item.task for item in items):
            places = self.state.progress.packs[task].places
            results = await self._read_pack(task)
            leaves[task] = [
                status.to_bytes() + self.walk.get(at).input + hashlib.sha256(payload).digest()
                for at, (status, payload) in zip(places, results, strict=True)
            ]
        return leaves

    async def _read_pack(self, task: bytes) -> list[ItemResult]:
        if self._decoded[0] != task:
            pack = self.state.progress.packs[task]
            data = await self._read_blob(pack.output)
            self._decoded = (task, decode_results(data, len(pack.places)))
        return self._decoded[1]

    async def _read_blob(self, digest: bytes) -> bytes:
        with contextlib.suppress(BlobAbsent):
            return await self._node.blobs.store.get(digest)
        if task := self._list_results().get(digest):
            there = next((x.committee for _, x in self.walk.list_items() if x.task == task), b"")
            row = await self._node.ledger.get_task(there or self.order.committee, task)
            if row is not None and (data := await self.fetch(row)) is not None:
                return data
        raise GraphError(
            f"an input or result that the graph of tasks needs (blob {digest.hex()[:16]}) is not"
            " in this node's store any more"
        )

    async def fetch(self, row: TaskRow) -> bytes | None:
        """Fetch a task's result and pin it until the graph ends; None if no holder sends it."""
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
