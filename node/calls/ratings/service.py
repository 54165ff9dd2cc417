"""Counts the outcomes of this buyer's direct calls, and publishes their summary in its own log."""

from collections import deque
from math import inf

import trio

from crdt.direct_reputation import SUMMARY_ADDRESS, DirectVerdict, WorkSummary, WorkTally
from identity import schema
from node.agents.ranking.book import CallRatingListener
from node.calls.roles import Rater
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.services.direct_scores import DirectScores
from node.services.raters import publish_ratings

PAUSE_SECONDS, URGENT_PAUSE_SECONDS = 3_600.0, 300.0
"""The least time between two summaries, and the least before one that reports bad work."""
PROMPT_SUMMARIES = 16
"""A seller's first wrong result is published without a pause, so often in URGENT_PAUSE_SECONDS."""
_SHUTDOWN_TIMEOUT_SECONDS = 0.5


class Ratings(Rater, CallRatingListener):
    """Rates the sellers of direct work. The published summary is also the counts' only store, so a
    crash loses the outcomes since then."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._scores = node.services[DirectScores]
        self._changed = trio.Event()
        self._urgent = trio.Event()
        self._first_wrong = trio.Event()
        self._prompt_times = deque([-inf] * PROMPT_SUMMARIES, maxlen=PROMPT_SUMMARIES)
        self._warning = ""

    def read_verdict(self, seller: bytes) -> DirectVerdict:
        return self._scores.read_verdict(seller)

    def note_wrong(self, seller: bytes) -> None:
        """Count a result that a check has outvoted. A seller's first is published at once."""
        now_ms = read_clock_ms()
        previous = self._scores.own_tallies.get(seller)
        if previous is None or not previous.decay(now_ms).wrong:
            self._first_wrong.set()
        self._scores.add(WorkTally(seller, now_ms, wrong=1))
        self._changed.set()
        self._urgent.set()

    def take_back_wrong(self, seller: bytes) -> None:
        """Undo one `note_wrong`, whose check has turned out to be unsound."""
        self._scores.take_back_wrong(seller)
        self._changed.set()

    def note_outcome(self, seller: bytes, is_delivered: bool, price: int) -> None:
        if is_delivered:
            self._scores.add(WorkTally(seller, read_clock_ms(), delivered=1, paid=price))
        else:
            self._scores.add(WorkTally(seller, read_clock_ms(), failed=1))
            self._urgent.set()
        self._changed.set()

    def note_call_rated(self, seller: bytes, price: int, *, is_right: bool) -> None:
        if is_right:
            self.note_outcome(seller, True, price)
        else:
            self._scores.take_back(seller, price)
            self._changed.set()
            self._urgent.set()

    async def run(self) -> None:
        while True:
            await self._changed.wait()
            self._changed = trio.Event()
            self._urgent = trio.Event()
            self._first_wrong = trio.Event()
            await self._publish()
            await self._pause()

    async def _pause(self) -> None:
        with trio.move_on_after(URGENT_PAUSE_SECONDS):
            await self._first_wrong.wait()
            await trio.sleep_until(self._prompt_times[0] + URGENT_PAUSE_SECONDS)
            self._prompt_times.append(trio.current_time())
            return
        with trio.move_on_after(PAUSE_SECONDS - URGENT_PAUSE_SECONDS):
            await self._urgent.wait()

    async def leave(self) -> None:
        if self._changed.is_set():
            with trio.move_on_after(_SHUTDOWN_TIMEOUT_SECONDS):
                await self._publish()

    def list_warnings(self) -> list[str]:
        return [self._warning] if self._warning else []

    async def _publish(self) -> None:
        value = schema.encode(WorkSummary(tuple(self._scores.own_tallies.values())))
        self._warning = await publish_ratings(self._node, SUMMARY_ADDRESS, value)
        if self._warning:
            self._changed.set()
