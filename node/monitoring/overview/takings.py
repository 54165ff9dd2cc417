"""Reads the facts (ledger events) about this node's account into a tally of its credits, on
demand."""

import trio

from crdt.facts import load_own_fact
from identity.schema import U63_MAX
from node.monitoring.overview.tally import RETENTION_MS, CreditTally
from node.place import Place

_FACTS_AT_ONCE = 200
"""The most facts that are decoded in one go. Decoding blocks the event loop, and so delays
consensus.
"""


class Takings:
    """Keeps `tally`, the sums of the credits that this node's account gained and lost in one
    committee during the last week.

    The facts read so far form one range of the log. Each `update` extends it forwards to the
    present, and backwards to a week ago. So a cancelled `update` loses no work.
    """

    def __init__(self, place: Place) -> None:
        self._place = place
        self._lock = trio.Lock()
        self.tally = CreditTally(place.node.key.public)
        self._newest_cursor: tuple[int, int] | None = None
        self._oldest_cursor: tuple[int, int] | None = None
        """The log position and item of the oldest fact read; None once the whole week is read."""

    async def update(self) -> None:
        place = self._place
        async with self._lock:
            position = place.chain.get_position()
            now_ms = place.estimate_agreed_ms()
            await place.flush()
            self.tally.drop_expired(now_ms)
            if self._newest_cursor is None:
                self._newest_cursor = self._oldest_cursor = position, U63_MAX
            while last := await self._add_batch(self._newest_cursor, now_ms, backwards=False):
                self._newest_cursor = last
            while self._oldest_cursor:
                self._oldest_cursor = await self._add_batch(
                    self._oldest_cursor, now_ms, backwards=True
                )

    async def _add_batch(
        self, after: tuple[int, int], now_ms: int, *, backwards: bool
    ) -> tuple[int, int] | None:
        """Add to the tally a batch of the facts that follow `after`, or that precede it if
        `backwards`. Returns the log position and item number of the last one, or None if no more
        need to be read.
        """
        node = self._place.node
        rows = await node.ledger.read_facts(
            self._place.id,
            count_max=_FACTS_AT_ONCE,
            after=after,
            account=node.key.public,
            newest_first=backwards,
        )
        recent = [row for row in rows if row.time_ms >= now_ms - RETENTION_MS]
        for row in recent:
            self.tally.add(load_own_fact(row.data), row.time_ms)
        is_over = not rows or (backwards and len(recent) < len(rows))
        return None if is_over else (rows[-1].position, rows[-1].item)

    async def find_complete_since_ms(self) -> int | None:
        """The time at which the last gap in this node's copy of the log ends; the tally lacks facts
        before it. None if the copy has no gap within the last week.
        """
        place = self._place
        ledger = self._place.node.ledger
        if not (gaps := await ledger.read_gaps(place.id)):
            return None
        _, gap_end = gaps[-1]
        following = await ledger.read_headers(place.id, gap_end + 1, U63_MAX, count_max=1)
        time_ms = following[0].time_ms if following else place.chain.get_time_ms()
        if time_ms > place.estimate_agreed_ms() - RETENTION_MS:
            return time_ms
        return None
