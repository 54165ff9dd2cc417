"""Reports this member's clock to a committee whose agreed time is far ahead of it."""

import logging

import trio

from crdt.facts.times import TimeCorrected
from econode.text.quantities import render_duration
from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.place import Place
from node.services.trading import find_refusal
from protocols.ledger.members import clocks
from protocols.ledger.operations.members import ReportClock
from protocols.step import BatchToStore, Certified, Transferred

logger = logging.getLogger("econode.consensus")

LOOK_SECONDS = 5.0
PATIENCE_SECONDS = 60.0
"""A machine that has just started may need this long to set its clock."""


class ClockReporter:
    def __init__(self, place: Place) -> None:
        self._place = place

    async def run(self) -> None:
        due_s = trio.current_time() + PATIENCE_SECONDS
        while True:
            await await_beat(LOOK_SECONDS)
            now_s = trio.current_time()
            if not self._is_wanted():
                due_s = now_s + PATIENCE_SECONDS
            elif now_s >= due_s and find_refusal(self._place) is None:
                self._place.account.try_submit(ReportClock(read_clock_ms()))
                due_s = now_s + clocks.REPORT_LIFETIME_MS / 1000

    def list_warnings(self) -> list[str]:
        lead_ms = self._place.chain.get_time_ms() - read_clock_ms()
        if lead_ms < clocks.LEAD_MS_MIN:
            return []
        warning = (
            f"the time of committee {self._place.name} is {render_duration(lead_ms)} ahead of this"
            " node's clock: one of them is wrong; see `econode doctor`"
        )
        return [warning]

    def _is_wanted(self) -> bool:
        place = self._place
        books = place.chain.state.books
        if not (books.rules.corrected_time and books.committee.is_member(place.node.key.public)):
            return False
        return clocks.is_far_behind(books, read_clock_ms()) and not place.seat.catch_up.is_behind()

    def on_executed(self, executed: BatchToStore) -> None:
        for fact in executed.facts:
            if type(fact) is TimeCorrected:
                logger.warning(
                    "the time of committee %s was %s ahead, and its members have set it back",
                    self._place.name,
                    render_duration(fact.lead_ms),
                    extra=about("time_corrected"),
                )

    def on_certified(self, certified: Certified) -> None:
        """Nothing to do: only executed batches change the time."""

    def on_transferred(self, transferred: Transferred) -> None:
        """Nothing to do: `run` reads the new state."""
