"""Gossips who is running: each node tells its peers whom it is connected to, when that changes.

A report holds as long as its connection, so an idle network sends none. It is hearsay, and decides
only what the owner is shown and whom this node tries to connect to.
"""

from typing import Any
from weakref import WeakKeyDictionary

import trio

from node.machine.beat import await_beat
from node.place import NodeContext
from protocols.network.addresses import (
    PRESENCE_BYTES_MAX,
    PRESENCE_FEATURE,
    PRESENT_MAX,
    decode_connected_peers,
)

POLL_SECONDS = 2.0
_PEERS_PER_INTERVAL = 8
"""The pause between reports grows by POLL_SECONDS for each group of this many connected peers."""
_RESENDS_MAX = 3


class PeerPresence:
    def __init__(self, node: NodeContext) -> None:
        self._transport = node.transport
        self._received: WeakKeyDictionary[Any, bytes] = WeakKeyDictionary()
        self._sent: WeakKeyDictionary[Any, bytes] = WeakKeyDictionary()
        self._failures: WeakKeyDictionary[Any, int] = WeakKeyDictionary()
        self._streams = node.transport.open_side(
            PRESENCE_FEATURE, PRESENCE_BYTES_MAX, self._on_report, self._on_stream_ended
        )

    def list_online(self) -> set[bytes]:
        connected = self._transport.list_connected()
        reports = (self._received.get(connection, b"") for connection in connected.values())
        return set(connected).union(*map(decode_connected_peers, reports))

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            await nursery.start(self._streams.run)
            while True:
                connected = self._transport.list_connected()
                self._report(connected)
                await await_beat(POLL_SECONDS * (1 + len(connected) // _PEERS_PER_INTERVAL))

    def _report(self, connected: dict[bytes, Any]) -> None:
        peers = sorted(connected)[:PRESENT_MAX]
        frame = b"".join(peers)
        for peer in peers:
            # A first report that would name only its recipient is not worth sending.
            last_frame = self._sent.get(connected[peer], peer)
            has_changed = frame != last_frame
            if has_changed and self._streams.send(peer, frame):
                self._sent[connected[peer]] = frame

    async def _on_report(self, peer: bytes, frame: bytes) -> int:
        decode_connected_peers(frame)  # raises if the frame is malformed
        for connection in self._transport.list_connections(peer):
            self._received[connection] = frame
        await trio.lowlevel.checkpoint()
        return 0  # the stream's usual window is enough

    def _on_stream_ended(self, peer: bytes) -> None:
        """Repeat a lost report, but only a few times: earlier releases decline them all."""
        connection = self._transport.list_connected().get(peer)
        if connection is not None and self._failures.setdefault(connection, 0) < _RESENDS_MAX:
            self._failures[connection] += 1
            self._sent[connection] = b""
