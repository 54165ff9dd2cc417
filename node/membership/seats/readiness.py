"""Runs while this node waits for a seat in the committee: connects to the other candidates, and
reports to the members that it is ready.

A seat is a membership. An applicant has asked for one, and is a candidate once the members have
admitted it. Members seat only candidates that hold the ledger and are well connected, so the report
gives this node's log position, its time awake and its connections.
"""

import time

import trio

from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from protocols.ledger.members.seats import list_candidates
from protocols.membership.seating import TARGET_SIZES
from protocols.membership.seats import LINKED_MAX, READINESS_FEATURE, ShowReadiness
from protocols.membership.uptime import SHORT_ABSENCE_MS

REPORT_SECONDS = 2.0
_ASK_SECONDS_MAX = 2.0


class SuspendDetector:
    """Detects that the machine was suspended. Timers stand still during a suspension while the wall
    clock goes on, so a regular check then sees a gap.
    """

    def __init__(self) -> None:
        self._checked_s = time.time()

    def detect_suspend(self) -> bool:
        """Whether more than `SHORT_ABSENCE_MS` of wall-clock time has passed since the last
        call."""
        previous_s = self._checked_s
        self._checked_s = time.time()
        return (self._checked_s - previous_s) * 1000 > SHORT_ABSENCE_MS


class Readiness:
    """Reports to the members for as long as this node is an applicant."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._awake_since_ms = read_clock_ms()

    async def run(self) -> None:
        node = self._node
        suspend_detector = SuspendDetector()
        while True:
            await await_beat(REPORT_SECONDS)
            if suspend_detector.detect_suspend():
                self._awake_since_ms = read_clock_ms()
            books = node.main.chain.state.books
            me = node.key.public
            candidates = [candidate.account for candidate in list_candidates(books)]
            may_grow = me in candidates and books.committee.n < TARGET_SIZES[-1]
            node.dial("seats", [key for key in candidates if key != me] if may_grow else ())
            if me in books.seating.applicants:
                await self._report([*books.committee.members, *candidates])

    async def _report(self, members_and_candidates: list[bytes]) -> None:
        node = self._node
        place = self._node.main
        connected = {link.peer for link in node.transport.links() if link.connected}
        report = ShowReadiness(
            position=place.chain.get_position(),
            running_ms=max(0, read_clock_ms() - self._awake_since_ms),
            linked=tuple(key for key in members_and_candidates if key in connected)[:LINKED_MAX],
            committee=place.id,
        )
        for member in connected.intersection(place.committee.members):
            with trio.move_on_after(_ASK_SECONDS_MAX):
                if await node.transport.features.ask(member, READINESS_FEATURE):
                    node.send_to(member, report)
