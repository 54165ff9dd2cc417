"""Tells a connection that is in use from one that only carries a routine message now and then."""

import trio

from node.network.links.rate import RateLimit

_ROUTINE_PER_SECOND = 0.5
"""The data frames, both directions together, that do not count as use. Two members exchange two a
second, and a buyer and its seller at least one."""
_ROUTINE_BURST = 8
IDLE_AFTER_SECONDS = 30.0


class Activity:
    """The recent traffic of one connection. A new connection counts as being in use."""

    def __init__(self) -> None:
        self._routine_limit = RateLimit(_ROUTINE_PER_SECOND, _ROUTINE_BURST)
        self._frames = 0
        self._used_at = trio.current_time()
        self.written_at = 0.0

    def note_read(self) -> None:
        self._frames += 1

    def note_written(self) -> None:
        self._frames += 1
        self.written_at = trio.current_time()

    def wake(self, now: float) -> None:
        self._used_at = now

    def update(self, now: float) -> None:
        """Mark the connection as in use if the frames since the last call exceed the routine rate.
        Call it every second or two."""
        if not all(self._routine_limit.take(now) for _ in range(self._frames)):
            self.wake(now)
        self._frames = 0

    def is_idle(self, now: float) -> bool:
        return now - self._used_at >= IDLE_AFTER_SECONDS
