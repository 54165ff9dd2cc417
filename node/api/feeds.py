"""The sources (feeds) of the local API's event streams.

There are feeds for a committee's log, for peer connections, for application data, and for the views
(state computed from the logs). Events from the log have ids, and a new stream can resume after any
of them. The other events have no ids: a new stream begins with the current state.
"""

import base64
from collections.abc import Iterator, Sequence
from contextlib import ExitStack, contextmanager
from typing import Literal, get_args

import msgspec
import trio

from node.api.committee_service import CommitteeService
from node.api.event_stream import ReadEvents, parse_position
from node.api.node_service import NodeService
from node.network.data.service import DataService
from node.schemas.connections import Peer
from node.schemas.events import LedgerTopic, StreamStart, list_events
from node.schemas.views import ViewsUpdate
from node.services.views import ViewsService

ENTRIES_PER_READ = 16


Topic = Literal[LedgerTopic, "peers", "views"]
TOPICS: tuple[Topic, ...] = get_args(Topic)
LEDGER_TOPICS: frozenset[Topic] = frozenset(get_args(LedgerTopic))
PEERS_EVERY_S = 1.0
"""How often the peer connections are compared with the state last sent to the client."""


def parse_event_id(text: str) -> StreamStart | None:
    """The point in the log just after the event with this id; None if the id is invalid.

    A log entry's id is `position`. The id of a fact (one change within an entry) is
    `position.item`.
    """
    head, dot, tail = text.partition(".")
    position = parse_position(head)
    item = parse_position(tail or "0")
    has_trailing_dot = bool(dot) and not tail
    if position is None or item is None or has_trailing_dot:
        return None
    return StreamStart(position, item + 1) if dot else StreamStart(position + 1)


@contextmanager
def feed_topics(
    service: NodeService, node: CommitteeService, topics: frozenset[Topic], start: StreamStart
) -> Iterator[ReadEvents]:
    """Yield a reader of the events of all `topics`. Events from the log come in the log's order."""
    with ExitStack() as stack:
        sources: list[ReadEvents] = []
        if topics & LEDGER_TOPICS:
            sources.append(LedgerSource(node, topics, start).read)
        if "peers" in topics:
            sources.append(PeersSource(service).read)
        if "views" in topics:
            sources.append(stack.enter_context(feed_views(node.views)))

        async def read() -> bytes:
            return await _read_first(sources)

        yield read


async def _read_first(sources: Sequence[ReadEvents]) -> bytes:
    """Return the events of the first source that has any. The cancelled sources lose no events."""
    if len(sources) == 1:
        return await sources[0]()
    events: list[bytes] = []
    async with trio.open_nursery() as nursery:

        async def run(source: ReadEvents) -> None:
            events.append(await source())
            nursery.cancel_scope.cancel()

        for source in sources:
            nursery.start_soon(run, source)
    return b"".join(events)


class LedgerSource:
    """Reads the log's entries, and its events about tasks and auctions, from `start` on."""

    def __init__(
        self, node: CommitteeService, topics: frozenset[Topic], start: StreamStart
    ) -> None:
        self._committee = node
        self._topics = topics
        self._start = start

    async def read(self) -> bytes:
        """The next events; waits for one."""
        events: list[bytes] = []
        while not events:
            page = await self._committee.wait_facts(self._start.position, ENTRIES_PER_READ)
            for entry in page.entries:
                events += [
                    _make_event(event.name, event.document, event.id)
                    for event in list_events(entry, self._topics, self._start)
                ]
            self._start = StreamStart(page.next)
        return b"".join(events)


class PeersSource:
    """Reports all peer connections at first, and then each one whose state changes.

    A change of counters or times alone causes no event.
    """

    def __init__(self, service: NodeService) -> None:
        self._service = service
        self._sent_states: dict[str, tuple[object, ...]] | None = None

    async def read(self) -> bytes:
        """The next events; waits for one."""
        while self._sent_states is not None:
            await trio.sleep(PEERS_EVERY_S)
            peers = (await self._service.peers()).peers
            changed = [
                peer for peer in peers if self._sent_states.get(peer.peer_id) != _get_state(peer)
            ]
            if changed:
                self._sent_states.update({peer.peer_id: _get_state(peer) for peer in changed})
                return b"".join(_make_event("peer", peer) for peer in changed)
        snapshot = await self._service.peers()
        self._sent_states = {peer.peer_id: _get_state(peer) for peer in snapshot.peers}
        return _make_event("peers", snapshot)


def _get_state(peer: Peer) -> tuple[object, ...]:
    return (peer.address, peer.connected, peer.last_error)


def _make_event(name: str, value: msgspec.Struct, id_: str = "") -> bytes:
    head = f"id: {id_}\n" if id_ else ""
    return f"{head}event: {name}\n".encode() + b"data: %b\n\n" % msgspec.json.encode(value)


@contextmanager
def feed_data(
    data: DataService, namespace: str, key: str, peer: str | None, wildcard: bool = False
) -> Iterator[ReadEvents]:
    """Yield a reader of the changes to a key of application data.

    The events have no ids: a new stream begins with the current values.
    """
    with data.watch(namespace, key, peer, wildcard) as watch:

        async def read() -> bytes:
            changes = await watch.next()
            return b"".join(
                b"event: data\ndata: %b\n\n" % msgspec.json.encode(change) for change in changes
            )

        yield read


@contextmanager
def feed_views(views: ViewsService) -> Iterator[ReadEvents]:
    """Yield a reader of the updates to the Yjs document that holds the views.

    The events have no ids: a new stream begins with the whole document.
    """
    with views.watch_document() as watch:

        async def read() -> bytes:
            position, updates = await watch.next()
            return b"".join(
                b"event: views\ndata: %b\n\n"
                % msgspec.json.encode(
                    ViewsUpdate(position=position, update=base64.b64encode(update).decode())
                )
                for update in updates
            )

        yield read
