"""Dials the newcomers that cannot dial this node.

Such a newcomer answers an invitation with a reply that holds its addresses, and this node's owner
pastes that reply in.
"""

from node.home.contacts import REPLY_VALID_MS
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.place import NodeContext

POLL_SECONDS = 1.0
NODE_START_WINDOW_MS = 7 * 86_400_000
"""For this long after a reply, the newcomer may start its own node."""


class Newcomers:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._connected_reply_ms: dict[bytes, int] = {}
        """By node: the time of the last reply that has led to a connection."""

    async def run(self) -> None:
        while True:
            self._node.dial("replies", filter(self._track_reply, self._node.replies))
            await await_beat(POLL_SECONDS)

    def _track_reply(self, key: bytes) -> bool:
        """Record whether this key's reply has led to a connection. Returns whether to dial it."""
        node = self._node
        reply = node.replies[key][0]
        if entry := node.addresses.get(reply.peer):
            is_connected = reply.peer in node.transport.list_connected()
            if is_connected or entry.record.time_ms > reply.given_ms:
                self._connected_reply_ms[reply.peer] = reply.given_ms
        if self._connected_reply_ms.get(reply.peer) == reply.given_ms:
            return False
        age_ms = read_clock_ms() - reply.given_ms
        age_max_ms = NODE_START_WINDOW_MS if key == reply.peer else REPLY_VALID_MS
        return node.is_account(key) and age_ms < age_max_ms
