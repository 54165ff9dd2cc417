"""Delays and batches the replication of actors' state changes to spare replicas.

A replica is spare if a majority is reached without it. Batching lets it sync its disk once for
several changes; to the protocol, it only looks like a slower connection. If a needed replica is
late, a spare one answers first and takes over its role.
"""

from collections import defaultdict

from protocols.bounded import put_newest
from protocols.extras.actors.messages import AnyPart, GroupPropose, GroupStored

LAG_S = 0.05
"""The longest time that a message is held back: the driver calls `release` this long after the
first one was queued.
"""
GROUPS_MAX = 4_096

Sends = list[tuple[bytes, AnyPart]]


class Spares:
    """Holds back replication messages for an actor's replicas that are not needed for a majority,
    so that they are sent in batches and in order."""

    def __init__(self) -> None:
        self._quickest: dict[bytes, tuple[int, list[bytes]]] = {}
        """For each group of actors, the index of the state change (entry) that was proposed last,
        and the hosts that have confirmed storing it, fastest first.
        """
        self.waiting: dict[bytes, list[AnyPart]] = defaultdict(list)

    def note_stored(self, peer: bytes, stored: GroupStored) -> None:
        """Record that `peer` has stored a state change of a group. The caller must have checked
        that the peer is one of the group's hosts.
        """
        index, peers = self._quickest.get(stored.group, (-1, []))
        if stored.index == index and peer not in peers:
            peers.append(peer)

    def select(self, sends: Sends) -> dict[bytes, list[AnyPart]]:
        """Queue `sends`, and return by peer the messages that must go out now."""
        urgent = dict.fromkeys(peer for peer, part in sends if not self._is_spare(peer, part))
        for peer, part in sends:
            self.waiting[peer].append(part)
            if isinstance(part, GroupPropose):
                put_newest(self._quickest, part.group, (part.entry.head.index, []), GROUPS_MAX)
        return {peer: self.waiting.pop(peer) for peer in urgent}

    def release(self) -> dict[bytes, list[AnyPart]]:
        """Return all held-back messages by peer, and empty the queue."""
        waiting = self.waiting
        self.waiting = defaultdict(list)
        return waiting

    def _is_spare(self, peer: bytes, part: AnyPart) -> bool:
        """Whether the message `part` to `peer` may be delayed: it proposes a state change, and the
        group's previous change reached a majority without that peer.
        """
        if not isinstance(part, GroupPropose) or part.group not in self._quickest:
            return False
        _, peers = self._quickest[part.group]
        needed = len(part.entry.head.hosts) // 2
        return len(peers) >= needed and peer not in peers[:needed]
