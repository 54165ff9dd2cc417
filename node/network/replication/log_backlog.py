"""Entries of peers' logs that wait to be written into the ledger, in order, however many there are.

The in-memory copy of the logs (the replica) holds every entry already, so queueing an entry here
costs no further memory. Dropping one would leave a gap on disk.
"""

from collections import deque
from collections.abc import Callable

import trio

from node.ledger.ledger import Ledger, LedgerFull

Write = Callable[[], None]


class LogBacklog:
    """An unbounded queue of ledger writes. `put` never waits; `run` writes the overflow."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._waiting: deque[tuple[int, Write]] = deque()
        self._has_work = trio.Event()
        self._drained = trio.Event()
        self._drained.set()

    def put(self, size: int, write: Write) -> None:
        """Call `write`, which queues about `size` bytes at the ledger, after earlier writes."""
        if not self._waiting:
            try:
                write()
                return
            except LedgerFull:
                self._drained = trio.Event()
        self._waiting.append((size, write))
        self._has_work.set()

    async def run(self) -> None:
        """Write until cancelled. Raises LedgerError."""
        while True:
            await self._has_work.wait()
            self._has_work = trio.Event()
            while self._waiting:
                size, write = self._waiting[0]
                await self._ledger.wait_room(size)
                write()
                self._waiting.popleft()
            self._drained.set()

    async def flush(self) -> None:
        """Wait until all queued writes are durable. Raises LedgerError."""
        await self._drained.wait()
        await self._ledger.flush()
