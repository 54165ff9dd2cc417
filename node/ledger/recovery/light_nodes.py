"""Warns a light node that the newest entry it has seen is missing from this node's history.

This applies only if this node is the committee's only member. A light node holds no batches, so it
can neither compare histories nor prove a split (two conflicting histories). It trusts a committee's
only member anyway.
"""

import trio

from node.machine.clock import read_clock_ms
from node.place import NodeContext
from protocols.ledger.briefs.messages import Subscribed, WantBriefs

WAITING_MAX = 1_024
"""The most subscriptions of light nodes that wait to be checked. A further one is skipped, and is
checked when the light node renews it.
"""


class LightCheck:
    """Compares the log head that each subscribing light node reports with this node's ledger."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._waiting: dict[bytes, tuple[int, bytes]] = {}
        self._has_waiting = trio.Event()

    def handle(self, peer: bytes, message: WantBriefs) -> None:
        place = self._node.main
        core = place.seat.core
        position = message.position
        is_only_member = core.is_member and core.committee.n == 1 and not core.memory.is_restored
        reports_head = message.committee == place.id and bool(message.head)
        if is_only_member and reports_head and position and len(self._waiting) < WAITING_MAX:
            self._waiting.setdefault(peer, (position, message.head))
            self._has_waiting.set()

    async def run(self) -> None:
        node = self._node
        place = self._node.main
        while True:
            await self._has_waiting.wait()
            waiting = self._waiting
            self._waiting = {}
            self._has_waiting = trio.Event()
            own_position = place.chain.get_position()
            await place.flush()
            for peer, (position, head) in waiting.items():
                own_hash = await node.ledger.get_entry_hash(place.id, position)
                if position > own_position or own_hash not in (None, head):  # None: pruned
                    reply = Subscribed(
                        place.committee.epoch,
                        own_position,
                        read_clock_ms(),
                        position,
                        committee=place.id,
                    )
                    node.send_to(peer, reply)
