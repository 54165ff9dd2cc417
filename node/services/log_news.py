"""Lets callers wait until a committee's log has grown."""

from collections import deque

import trio

from node.place import Place
from protocols.step import BatchToStore, Certified

SETTLE_SECONDS_MAX = 1.0
RECENT_BATCHES_MAX = 4


class LogNews:
    """Wakes waiting callers when one committee executes or certifies new entries."""

    def __init__(self, place: Place) -> None:
        self._place = place
        self._recent: deque[BatchToStore] = deque(maxlen=RECENT_BATCHES_MAX)
        self._executed = trio.Event()
        self._certified = trio.Event()
        self._certified_position = place.seat.core.heads.certified
        place.node.driver.add_listener(place.id, self)

    @property
    def last(self) -> BatchToStore | None:
        """The newest batch, if this process has executed it."""
        return self._recent[-1] if self._recent else None

    def list_recent(self, position: int, limit: int) -> list[BatchToStore]:
        """Up to `limit` batches from `position` on, if that batch is still cached; else [].

        The cache of the newest batches spares a caller that follows the log the wait for the
        ledger.
        """
        later = [batch for batch in self._recent if batch.position >= position]
        return later[:limit] if later and later[0].position == position else []

    def on_executed(self, executed: BatchToStore) -> None:
        self._recent.append(executed)
        self._wake_waiters()

    def on_transferred(self, _: object) -> None:
        self._recent.clear()
        self._wake_waiters()

    def _wake_waiters(self) -> None:
        self._executed.set()
        self._executed = trio.Event()
        self._place.views.announce()

    def on_certified(self, certified: Certified) -> None:
        self._certified_position = certified.position
        self._certified.set()
        self._certified = trio.Event()

    def get_next(self) -> trio.Event:
        """An event that is set when the next batch is executed."""
        return self._executed

    def has_entry(self, position: int) -> bool:
        """Whether the batch at `position` is executed."""
        return position <= self._place.chain.get_position()

    async def wait_entry(self, position: int) -> None:
        """Wait until the batch at `position` is executed."""
        while not self.has_entry(position):
            await self._executed.wait()

    async def wait_task_fact(self, task: bytes, after: int) -> None:
        """Wait for a batch after this position that has a fact about the task. A batch that is not
        cached may have one, so it ends the wait too."""
        while True:
            await self.wait_entry(after + 1)
            batches = self.list_recent(after + 1, RECENT_BATCHES_MAX)
            facts = (fact for batch in batches for fact in batch.facts)
            if not batches or any(getattr(fact, "task", None) == task for fact in facts):
                return
            after = batches[-1].position

    async def settle(self) -> None:
        """Wait briefly for the newest executed batch's certificate, then flush the ledger."""
        with trio.move_on_after(SETTLE_SECONDS_MAX):
            await self.wait_certified(self._place.chain.get_position())
        await self._place.node.ledger.flush()

    async def wait_certified(self, position: int) -> None:
        """Wait until the ledger holds a certificate that covers the entry at `position`.

        The stored certificates are checked first, because after a restart the consensus state knows
        of none until a peer sends one.
        """
        ledger = self._place.node.ledger
        if self._certified_position < position:
            stored_certificate = await ledger.find_certificate(self._place.id, position)
            while not stored_certificate and self._certified_position < position:
                await self._certified.wait()
        await ledger.flush()
