"""Delays and batches the replication of actors' state changes to those replicas that are not needed
for a majority, to save disk syncs.

Such a replica syncs once for several changes. For the protocol it is only a slower link. If a
needed replica is late, the spare one answers first and takes its place.
"""

from collections import defaultdict

from protocols.actors.messages import AnyPart, GroupPropose, GroupStored
from protocols.bounded import put_newest

LAG_S = 0.05
"""`release` is due this long after something began to wait."""
GROUPS_MAX = 4_096

Sends = list[tuple[bytes, AnyPart]]


class Spares:
    """Holds back replication messages for an actor's replicas that are not needed for a majority,
    so that they are sent in batches and in order."""

    def __init__(self) -> None:
        self._quickest: dict[bytes, tuple[int, list[bytes]]] = {}
        """By group: the entry proposed last, and the other hosts as they reported it stored."""
        self.waiting: dict[bytes, list[AnyPart]] = defaultdict(list)

    def note_stored(self, peer: bytes, stored: GroupStored) -> None:
        """Only for a host of that group."""
        index, peers = self._quickest.get(stored.group, (-1, []))
        if stored.index == index and peer not in peers:
            peers.append(peer)

    def select(self, sends: Sends) -> dict[bytes, list[AnyPart]]:
        """What goes out now, by peer."""
        urgent = dict.fromkeys(peer for peer, part in sends if not self._is_spare(peer, part))
        for peer, part in sends:
            self.waiting[peer].append(part)
            if isinstance(part, GroupPropose):
                put_newest(self._quickest, part.group, (part.entry.head.index, []), GROUPS_MAX)
        return {peer: self.waiting.pop(peer) for peer in urgent}

    def release(self) -> dict[bytes, list[AnyPart]]:
        """All that waits, by peer."""
        waiting, self.waiting = self.waiting, defaultdict(list)
        return waiting

    def _is_spare(self, peer: bytes, part: AnyPart) -> bool:
        """Whether a majority without this peer has reported the entry before, sooner than it."""
        if not isinstance(part, GroupPropose) or part.group not in self._quickest:
            return False
        _, peers = self._quickest[part.group]
        needed = len(part.entry.head.hosts) // 2
        return len(peers) >= needed and peer not in peers[:needed]
