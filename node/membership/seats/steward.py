"""A member's part in filling the committee's seats, where they need the members' consent. It
watches applicants and members, and votes as `protocols/membership/seating.py` decides.

A seat is a membership of the committee. Members first consent to an applicant, which makes it a
candidate, and then vote to seat candidates. Applicants send reports of their readiness, and
`UptimeRecord` records who has been connected.
"""

import logging
from collections.abc import Iterator
from contextlib import contextmanager

import trio

from crdt.facts import MemberLeft
from identity.keys import compute_peer_id
from node.logger.lines import about
from node.machine.beat import await_beat
from node.membership.seats.book import SeatBook
from node.membership.seats.readiness import REPORT_SECONDS, SuspendDetector
from node.pbft.account import SubmittedOperation
from node.place import NodeContext
from node.schemas.operations import Executed
from node.schemas.refusals import explain_reason
from node.services.orders import order, tell_fact
from node.services.trading import find_refusal
from protocols.ledger.operations.seats import ConsentSeat, VoteSeats
from protocols.membership.seating import Observer, VotePacer, choose_operation, list_ready
from protocols.membership.seats import READINESS_FEATURE, ShowReadiness
from protocols.membership.uptime import UptimeRecord

logger = logging.getLogger("econode.seats")

POLL_SECONDS = 1.0
REPORT_AGE_SECONDS_MAX = 5 * REPORT_SECONDS


class Steward:
    """Submits this member's consents and votes on seats, one at a time."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._book = node.services[SeatBook]
        self._attendance = UptimeRecord({})
        self._reports: dict[bytes, tuple[float, ShowReadiness]] = {}
        """The last report of each applicant, with the time of its arrival."""
        self._last_vote: SubmittedOperation | None = None
        self._pacer = VotePacer()
        self._vote_suspensions = 0

    async def load(self) -> None:
        stored = self._book.seats.silent_since
        self._attendance = UptimeRecord({bytes.fromhex(key): ms for key, ms in stored.items()})
        self._node.transport.features.announce(READINESS_FEATURE)

    async def run(self) -> None:
        suspend_detector = SuspendDetector()
        while True:
            await await_beat(POLL_SECONDS)
            if suspend_detector.detect_suspend():
                self._attendance.forget_current_absences()
            if self._book.may_consent():
                self._record_attendance_and_vote()
            else:
                self._attendance = UptimeRecord({})
            silent = self._attendance.silent_since
            self._book.change(silent_since={key.hex(): ms for key, ms in silent.items()})

    def handle(self, peer: bytes, message: ShowReadiness) -> None:
        place = self._node.main
        if message.committee == place.id and peer in place.chain.state.books.seating.applicants:
            self._reports[peer] = trio.current_time(), message

    def list_warnings(self) -> list[str]:
        """Warn of the applicants that get no seat unless the owner acts."""
        if not self._book.may_consent():
            return []
        decided = self._book.list_decisions()
        applicants = self._node.main.chain.state.books.seating.applicants.values()
        warnings = []
        for applicant in applicants:
            if applicant.is_admitted or applicant.account in decided:
                continue
            if applicant.is_volunteer and applicant.consents and self._node.config.rules.fill_seats:
                continue
            name = compute_peer_id(applicant.account)
            warnings.append(f"{name} asks for a seat in the committee: econode member admit {name}")
        return warnings

    def observe(self) -> Observer:
        """Collect what this node knows of applicants and members beyond the ledger: its
        connections, their recent reports, and the owner's decisions.
        """
        node = self._node
        place = self._node.main
        oldest = trio.current_time() - REPORT_AGE_SECONDS_MAX
        self._reports = {
            key: (arrived_s, report)
            for key, (arrived_s, report) in self._reports.items()
            if arrived_s >= oldest
        }
        position_min = place.chain.get_position() - place.seat.core.checkpoints.interval
        linked = {link.peer for link in node.transport.links() if link.connected}
        return Observer(
            me=node.key.public,
            now_ms=place.estimate_agreed_ms(),
            linked=linked | {node.key.public},
            reports={
                key: report
                for key, (_, report) in self._reports.items()
                if report.position >= position_min
            },
            attendance=self._attendance,
            decisions=self._book.list_decisions(),
            has_standing_consent=node.config.rules.fill_seats,
        )

    def list_ready(self) -> list[bytes]:
        """The candidates that could act as members at once."""
        return [
            candidate.account
            for candidate in list_ready(self._node.main.chain.state.books, self.observe())
        ]

    @contextmanager
    def suspend_seat_votes(self) -> Iterator[None]:
        """Cast no automatic votes on seats inside the `with` block, so that a successor replaces
        this node instead of being seated beside it."""
        self._vote_suspensions += 1
        try:
            yield
        finally:
            self._vote_suspensions -= 1

    async def hand_over(self, successor: bytes | None = None) -> Executed:
        """Give this node's seat to `successor`, or else to the first candidate that is ready. This
        is how a committee's only member can leave. Raises Problem `members-needed` if that fails.
        """
        place = self._node.main
        me = self._node.key.public
        ready = [key for key in self.list_ready() if successor in (None, key)]
        if ready:
            vote = VoteSeats(place.committee.epoch, (ready[0],), (me,))
            ordered = await order(place, vote)
            if MemberLeft(account=me) in ordered.facts:
                return tell_fact(ordered, lambda fact: fact == MemberLeft(account=me))
        raise explain_reason("members_needed")

    def _record_attendance_and_vote(self) -> None:
        place = self._node.main
        observer = self.observe()
        books = place.chain.state.books
        members = books.committee.members
        if len(observer.linked & set(members)) < books.committee.q:
            self._attendance.note_outage(observer.now_ms)
            return
        self._attendance.record_connected(
            observer.now_ms, members, books.seating.applicants, observer.linked
        )
        if (
            self._has_pending_vote()
            or place.seat.catch_up.is_behind()
            or find_refusal(place) is not None
        ):
            return
        step = choose_operation(books, observer)
        if isinstance(step, VoteSeats) and (
            self._vote_suspensions or not self._pacer.try_cast(books, step, observer.now_ms)
        ):
            return
        if step is not None:
            self._last_vote = place.account.try_submit(step)
            logger.info("%s", _describe(step), extra=about("seat_vote"))

    def _has_pending_vote(self) -> bool:
        pending = self._node.main.account.get_pending()
        return self._last_vote is not None and self._last_vote.request.operation in pending


def _describe(step: ConsentSeat | VoteSeats) -> str:
    if isinstance(step, ConsentSeat):
        verb = "consents to" if step.consents else "refuses"
        return f"this member {verb} a seat for {compute_peer_id(step.applicant)}"
    if not step.joining:
        return "this member takes back its vote to seat candidates"
    joining = ", ".join(map(compute_peer_id, step.joining))
    replaced = ", ".join(map(compute_peer_id, step.replaced))
    instead = f" instead of the silent member {replaced}" if replaced else ""
    return f"this member votes to seat {joining}{instead}"
