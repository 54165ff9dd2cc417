"""Holds bulk data back until a stream has written its queue, so that short messages overtake it."""

from collections import deque

import trio

QUEUED_BYTES_MAX = 32 << 10
_POLL_SECONDS = 0.25


class BulkGate:
    """Counts a stream's unwritten bytes. Senders pass in turn while the count is low."""

    def __init__(self) -> None:
        self._queued_bytes = 0
        self._senders: deque[trio.lowlevel.ParkingLot] = deque()
        self._urgent = 0
        """So many of the first senders are urgent. They too pass in the order of their arrival."""

    def note_queued(self, size: int) -> None:
        self._queued_bytes += size

    def note_written(self, size: int) -> None:
        self._queued_bytes -= size
        self._wake_next()

    def release_all(self) -> None:
        """Let all senders pass, because the stream has ended."""
        self.note_written(self._queued_bytes)

    async def wait(self, is_urgent: bool, scope: trio.CancelScope | None) -> None:
        """Wait for a turn, or until `scope` is cancelled, which need not enclose the caller.

        The caller must queue its frame before it awaits anything else.
        """
        sender = trio.lowlevel.ParkingLot()
        self._senders.insert(self._urgent if is_urgent else len(self._senders), sender)
        self._urgent += is_urgent
        try:
            while self._senders[0] is not sender or self._queued_bytes >= QUEUED_BYTES_MAX:
                if scope is not None and scope.cancel_called:
                    return
                with trio.move_on_after(_POLL_SECONDS):
                    await sender.park()
        finally:
            self._senders.remove(sender)
            self._urgent -= is_urgent
            self._wake_next()

    def _wake_next(self) -> None:
        if self._senders and self._queued_bytes < QUEUED_BYTES_MAX:
            self._senders[0].unpark()
