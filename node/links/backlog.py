"""Whether a link has room for a long frame that only repeats an earlier one.

A stream loses nothing, so on a slow line the earlier one is merely late, and its repeats make
everything later still. A ping behind long frames tells when they have arrived, wherever they
waited: in this machine, on the way or at the peer.
"""

from typing import TYPE_CHECKING

import trio

if TYPE_CHECKING:
    from node.links.yamux import BoundedYamux

LONG_BYTES = 4_096
REST_ROUND_TRIPS = 3
"""Repeats wait so many times as long as the ping took, which leaves most of the line to news."""


class Backlog:
    """The long frames of one stream that are not known to have arrived."""

    def __init__(self, connection: "BoundedYamux") -> None:
        self._connection = connection
        self._has_frames = False
        self._asked_at: float | None = None

    def note(self, size: int) -> None:
        """So many bytes are written at once."""
        self._has_frames |= size >= LONG_BYTES

    def is_gone(self) -> bool:
        """True when what was written before the first call has arrived, and the line has rested.
        What was written since does not count, or a busy link would never repeat anything."""
        if not self._has_frames:
            return True
        now, connection = trio.current_time(), self._connection
        if self._asked_at is None:
            self._asked_at = now
            connection.ping(now)
        if connection.answered_at <= self._asked_at:
            return False
        if now < self._asked_at + (1 + REST_ROUND_TRIPS) * connection.rtt():
            return False
        self._has_frames, self._asked_at = False, None
        return True
