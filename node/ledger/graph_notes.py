"""Stores task graphs (jobs whose tasks use each other's results), to resume after a restart."""

from collections.abc import Iterable

import msgspec

from crdt.facts import Verification
from identity.errors import InvalidSchema
from node.ledger.ledger import Ledger
from node.ledger.rows import compute_id_range
from protocols.extras.graphs.inputs import GraphWithFiles
from protocols.extras.graphs.walk import WalkProgress


class StepCapability(msgspec.Struct, frozen=True, array_like=True):
    """The capability that runs a step, as sellers offered it when the graph was submitted."""

    capability: bytes
    verification: Verification
    tolerance: float | None = None


class StoredGraphOrder(msgspec.Struct, frozen=True):
    """The fixed part of a graph.

    `works` is keyed by step. `grant` is the access token that submitted it, None for the owner's.
    """

    id: bytes
    committee: bytes
    job: GraphWithFiles
    works: dict[str, StepCapability]
    created_ms: int
    grant: int | None = None


class GraphState(msgspec.Struct):
    """The changing part of a graph."""

    progress: WalkProgress
    ended_ms: int | None = None


class GraphStore:
    """The graphs in the ledger's file."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger

    def begin(self, order: StoredGraphOrder, state: GraphState) -> None:
        """Queue a new graph. It is on disk after the ledger's next `flush`."""
        encode = msgspec.msgpack.encode
        self._ledger.put_graph(order.id, state.ended_ms is None, encode(order), encode(state))

    def put(self, id_: bytes, state: GraphState) -> None:
        """Queue an update of a stored graph. `state` is encoded only when the ledger writes it."""
        self._ledger.put_graph_later(
            id_, lambda: (state.ended_ms is None, msgspec.msgpack.encode(state))
        )

    async def read_open(self) -> list[tuple[StoredGraphOrder, GraphState] | None]:
        """The graphs that have not ended, oldest first; None for a damaged record."""
        graphs: list[tuple[StoredGraphOrder, GraphState] | None] = []
        for _, order_data, state_data in await self._ledger.read_graphs(
            "WHERE is_open ORDER BY rowid"
        ):
            try:
                graphs.append(_decode(order_data, state_data))
            except InvalidSchema:
                graphs.append(None)
        return graphs

    async def read_page(
        self, count_max: int, before: int | None
    ) -> tuple[list[tuple[StoredGraphOrder, GraphState]], int | None]:
        """A page of graphs, newest first, before the cursor `before`; and the next cursor."""
        clauses = "WHERE ?1 IS NULL OR rowid < ?1 ORDER BY rowid DESC LIMIT ?2"
        rows = await self._ledger.read_graphs(clauses, before, count_max)
        next_cursor = rows[-1][0] if len(rows) == count_max else None
        return _decode_all(rows), next_cursor

    async def find(self, prefix: str) -> list[tuple[StoredGraphOrder, GraphState]]:
        """At most two graphs whose id in hex begins with `prefix`."""
        bounds = compute_id_range(prefix)
        rows = await self._ledger.read_graphs("WHERE id BETWEEN ? AND ? LIMIT 2", *bounds)
        return _decode_all(rows)


def _decode_all(
    rows: Iterable[tuple[int, bytes, bytes]],
) -> list[tuple[StoredGraphOrder, GraphState]]:
    return [_decode(order_data, state_data) for _, order_data, state_data in rows]


def _decode(order_data: bytes, state_data: bytes) -> tuple[StoredGraphOrder, GraphState]:
    """Decode a stored graph. Raises InvalidSchema."""
    try:
        state = msgspec.msgpack.decode(state_data, type=GraphState)
        return msgspec.msgpack.decode(order_data, type=StoredGraphOrder), state
    except msgspec.DecodeError as error:
        raise InvalidSchema(
            f"the stored progress of a graph of tasks is damaged: {error}"
        ) from None
