"""Holds back retransmissions of long frames while earlier long frames are still in transit.

A stream loses nothing, so on a slow connection the original is merely late, and resending it delays
everything further. A ping sent after the long frames shows when they have arrived, whether they
waited in this machine, in the network or at the peer.
"""

from typing import TYPE_CHECKING

import trio

if TYPE_CHECKING:
    from node.network.links.yamux import BoundedYamux

LONG_BYTES = 4_096
REST_ROUND_TRIPS = 3
"""Retransmissions wait this many more round trips, which leaves most bandwidth to new frames."""


class FrameBacklog:
    """The long frames of one stream that are not known to have arrived."""

    def __init__(self, connection: BoundedYamux) -> None:
        self._connection = connection
        self._has_long_frames = False
        self._pinged_at: float | None = None

    def note(self, size: int) -> None:
        """Record a write of `size` bytes."""
        self._has_long_frames |= size >= LONG_BYTES

    def is_gone(self) -> bool:
        """Whether long frames may be retransmitted now.

        The first call after a long frame sends a ping. Later calls return True once the ping is
        answered and REST_ROUND_TRIPS more round trips have passed. Frames written after the ping
        are not waited for, or a busy connection would never retransmit anything.
        """
        if not self._has_long_frames:
            return True
        now = trio.current_time()
        connection = self._connection
        if self._pinged_at is None:
            self._pinged_at = now
            connection.ping(now)
        if connection.answered_at <= self._pinged_at:
            return False
        if now < self._pinged_at + (1 + REST_ROUND_TRIPS) * connection.rtt():
            return False
        self._has_long_frames = False
        self._pinged_at = None
        return True
