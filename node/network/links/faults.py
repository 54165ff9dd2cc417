"""Counts peers' protocol faults, and logs them without flooding the log."""

import logging
from collections.abc import Callable

from identity.keys import compute_peer_id
from node.logger.lines import about
from node.network.links.bans import FAULT

logger = logging.getLogger("econode.faults")

PEERS_MAX = 1_024
"""The most peers whose faults are counted. Beyond this number, the peer whose last fault is oldest
is forgotten.
"""
REASON_CHARS_MAX = 200


class Faults:
    """Counts faults by peer. A peer's 1st, 2nd, 4th, 8th, ... is logged: a hostile peer must not
    fill the disk with its own misdeeds."""

    def __init__(self) -> None:
        self.total = 0
        self.on_fault: Callable[[bytes, int], None] = lambda _peer, _points: None
        """Called with the peer and the points of each fault (`node/network/links/bans.py`)."""
        self._counts: dict[bytes, int] = {}

    def note(self, peer: bytes, reason: str, points: int = FAULT) -> None:
        """Count a fault of the peer with this key."""
        self.total += 1
        count = self._counts.pop(peer, 0) + 1
        self._counts[peer] = count
        if len(self._counts) > PEERS_MAX:
            del self._counts[next(iter(self._counts))]
        is_power_of_two = count & (count - 1) == 0
        if is_power_of_two:
            name = compute_peer_id(peer)
            logger.warning(
                "refused a message from peer %s (its fault number %d): %s",
                name,
                count,
                reason[:REASON_CHARS_MAX],
                extra=about("fault", peer=name, count=count),
            )
        self.on_fault(peer, points)
