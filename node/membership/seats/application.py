"""Applies for a seat in the committee, that is, to become a member.

A network's rules decide how. If seats need the members' consent, the node submits its application
to the committee, and the members then vote on it. If not, any account with enough bond can take a
seat; but while the committee is small, the node must first be admitted by its founder (the
gatekeeper). A volunteer is an applicant whose owner has offered to help keep the ledger.
"""

import logging
from itertools import takewhile

import trio

from crdt.facts import MemberJoined
from crdt.facts.seats import SeatRequested
from identity.errors import EconodeError
from identity.keys import compute_peer_id
from node.grants.purse import ASKER
from node.logger.lines import about
from node.membership.seats.book import SeatBook
from node.membership.seats.file import StoredSeatRequest
from node.place import NodeContext, Place
from node.problem import Problem
from node.schemas.operations import Executed
from node.schemas.refusals import explain_reason
from node.services.orders import order, order_fact
from node.services.trading import describe_trading
from protocols.ledger.members.seats import list_candidates
from protocols.ledger.operations.operation import JoinCommittee, LeaveCommittee
from protocols.ledger.operations.seats import Volunteer
from protocols.ledger.semantics import SUPPORTED
from protocols.membership.seats import FEATURE, AskSeat, Decision, TellSeat
from protocols.pbft.committee import BYZANTINE_MEMBERS_MIN

logger = logging.getLogger("econode.seats")

ANSWER_SECONDS_MAX = 10.0
RETRY_SECONDS = 2.0
"""The time between two attempts while the request waits for a decision."""
_RESEND_SECONDS = 0.5
_POLL_SECONDS = 0.1
_PERMANENT_REFUSALS = ("banned", "committee-full", "too-many-applicants")
"""Refusals after which a volunteer gives up: each further attempt would cost a fee."""


class SeatApplication:
    """This node's application for a seat. The request is stored, so it survives a restart."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._book = node.services[SeatBook]
        self._decision: Decision | None = None
        self._answered = trio.Event()
        self._lock = trio.Lock()
        self._failure = ""

    async def run(self) -> None:
        while True:
            await trio.sleep(RETRY_SECONDS)
            if self._book.seats.withdraws_offer or self._has_own_machine_ahead():
                await self._stop_volunteering()
            request = self._book.seats.request
            if request is not None and not self._node.main.seat.catch_up.is_behind():
                if request.is_volunteer:
                    await self._volunteer()
                else:
                    await self._retry_request(request)

    def handle(self, peer: bytes, message: TellSeat) -> None:
        if message.committee == self._node.main_id and peer == self._book.find_gatekeeper():
            self._decision = message.answer
            self._answered.set()

    def list_warnings(self) -> list[str]:
        request = self._book.seats.request
        if request is not None and not request.is_volunteer:
            problem = self._explain_wait()
            return [f"{problem.detail}; {problem.remedy}"]
        return [self._failure] if self._failure else []

    async def join(self, place: Place, bond: int | None) -> Executed:
        """Apply for a seat, staking `bond`.

        If seats need the members' consent, submit the application and wait briefly for their votes.
        Otherwise take the seat at once, provided that there is no gatekeeper or it has admitted
        this node.

        Raises Problem: `seat-awaited` (the application stays open), `seat-refused`, or one of the
        committee's refusals.
        """
        self._failure = ""
        if place.chain.state.books.has_seats_by_consent:
            applied = await _submit_join(place, bond)
            self._book.change(request=None)
            await _await_members(place)
            return applied
        gatekeeper = self._book.find_gatekeeper() if place is self._node.main else None
        if gatekeeper is None or place.committee.is_member(self._node.key.public):
            return await _submit_join(place, bond)
        _check_bond(place, bond)
        decision = await self._ask_gatekeeper(gatekeeper)
        if decision != "waiting":
            self._book.change(request=None)
        elif ASKER.get() is None:  # a stored request would evade an API token's limit
            self._book.change(request=StoredSeatRequest(bond))
        if decision == "admitted":
            return await _submit_join(place, bond)
        raise _explain_refusal(gatekeeper) if decision == "refused" else self._explain_wait()

    def withdraw(self, place: Place) -> bool:
        """Withdraw the waiting request. Returns False if there is none, or if this node is already
        a member or an applicant in the ledger. Raises Problem."""
        if place is not self._node.main or self._book.seats.request is None:
            return False
        self._book.change(request=None)
        if (gatekeeper := self._book.find_gatekeeper()) is not None:
            self._node.send_to(gatekeeper, AskSeat(withdrawn=True, committee=place.id))
        me = self._node.key.public
        return not (
            place.committee.is_member(me) or me in place.chain.state.books.seating.applicants
        )

    def _has_own_machine_ahead(self) -> bool:
        """Whether another of the owner's machines has a seat, or has applied before this one. They
        fail and are stolen together, so only one of them volunteers."""
        books = self._node.main.chain.state.books
        queue = (*books.committee.members, *books.seating.applicants)
        ahead = takewhile(lambda key: key != self._node.key.public, queue)
        return not self._node.own_machines.isdisjoint(ahead)

    async def _stop_volunteering(self) -> None:
        """End an application that this node made as a volunteer.

        Does nothing until this node has caught up with a working committee. The same operation
        withdraws an application and gives up a seat, so a node with an outdated state could give up
        a seat that it has got meanwhile.
        """
        place = self._node.main
        is_committee_working = describe_trading(place).code in ("", "no-credits")
        if not is_committee_working or place.seat.catch_up.is_behind():
            return
        applicant = place.chain.state.books.seating.applicants.get(self._node.key.public)
        if applicant is not None and applicant.is_volunteer:
            await order(place, LeaveCommittee())
        self._book.change(withdraws_offer=False)

    async def _volunteer(self) -> None:
        """Apply as a volunteer, once seats need consent and the account can pay the bond."""
        place = self._node.main
        me = self._node.key.public
        books = place.chain.state.books
        if (
            not books.has_seats_by_consent
            or not books.stake.has(me)
            or self._has_own_machine_ahead()
        ):
            return
        try:
            if not (books.committee.is_member(me) or me in books.seating.applicants):
                _check_bond(place, None)
                await order(place, Volunteer(_choose_bond(place, None), SUPPORTED))
                logger.info("this node has applied for a seat", extra=about("seat_applied"))
        except EconodeError as error:
            self._failure = f"this node cannot help to keep the ledger yet: {error}"
            if isinstance(error, Problem) and error.type in _PERMANENT_REFUSALS:
                self._book.change(request=None)
            return
        self._failure = ""
        self._book.change(request=None)

    async def _retry_request(self, request: StoredSeatRequest) -> None:
        place = self._node.main
        gatekeeper = self._book.find_gatekeeper()
        if place.committee.is_member(self._node.key.public):
            self._book.change(request=None)
            return
        decision = "admitted" if gatekeeper is None else await self._ask_gatekeeper(gatekeeper)
        if decision == "waiting" or self._book.seats.request is not request:
            return
        try:
            if gatekeeper is not None and decision == "refused":
                raise _explain_refusal(gatekeeper)
            await _submit_join(place, request.bond)
            if not place.chain.state.books.has_seats_by_consent:
                logger.warning("this node is a member now", extra=about("seat_taken"))
        except EconodeError as error:
            if isinstance(error, Problem) and error.type == "epoch-full":
                return  # another applicant was seated at the same moment
            self._failure = f"this node got no seat: {error}; to ask again: econode member join"
            logger.warning("%s", self._failure, extra=about("seat_not_taken"))
        self._book.change(request=None)

    async def _ask_gatekeeper(self, gatekeeper: bytes) -> Decision:
        """Ask the gatekeeper for its decision. No answer counts as `waiting`."""
        node = self._node
        async with self._lock:
            self._decision = None
            self._answered = trio.Event()
            with trio.move_on_after(ANSWER_SECONDS_MAX):
                while self._decision is None:
                    if await node.transport.features.ask(gatekeeper, FEATURE):
                        node.send_to(gatekeeper, AskSeat(committee=node.main_id))
                    with trio.move_on_after(_RESEND_SECONDS):
                        await self._answered.wait()
            return self._decision or "waiting"

    def _explain_wait(self) -> Problem:
        me = compute_peer_id(self._node.key.public)
        gatekeeper = self._book.find_gatekeeper()
        founder = "the founder" if gatekeeper is None else compute_peer_id(gatekeeper)
        next_step = "run this again then"
        if self._book.seats.request is not None:
            next_step = (
                "this node then takes the seat by itself. To withdraw: `econode member leave`"
            )
        return Problem(
            "seat-awaited",
            f"this node waits for a seat: the owner of {founder} must admit it",
            remedy=f"have that owner run `econode member admit {me}`; {next_step}",
            status=409,
        )


async def _submit_join(place: Place, bond: int | None) -> Executed:
    me = place.node.key.public
    has_bonded = me in place.chain.state.books.seating.applicants  # by an earlier request
    body = JoinCommittee(_choose_bond(place, None if has_bonded else bond), SUPPORTED)
    return await order_fact(
        place,
        body,
        lambda fact: isinstance(fact, MemberJoined | SeatRequested) and fact.account == me,
    )


async def _await_members(place: Place) -> None:
    """Wait briefly for the members to admit this applicant and give it a seat. The wait ends early
    if it is admitted but there are too few candidates for the committee to grow. Raises Problem
    `seat-awaited` if it is not admitted in time.
    """
    me = place.node.key.public
    with trio.move_on_after(ANSWER_SECONDS_MAX):
        while me in (books := place.chain.state.books).seating.applicants:
            size = books.committee.n + len(list_candidates(books))
            if books.seating.applicants[me].is_admitted and size < BYZANTINE_MEMBERS_MIN:
                return
            await trio.sleep(_POLL_SECONDS)
    applicant = place.chain.state.books.seating.applicants.get(me)
    if applicant is not None and not applicant.is_admitted:
        raise Problem(
            "seat-awaited",
            f"this node has applied for a seat, and needs the consent of {place.committee.q} of the"
            f" members; it has {len(applicant.consents)}",
            remedy=f"have their owners run `econode member admit {compute_peer_id(me)}`; nothing"
            " more is needed here. To withdraw: `econode member leave`",
            status=409,
        )


def _choose_bond(place: Place, bond: int | None) -> int:
    """Return `bond`; for None, the amount that this account lacks of a member's minimum bond."""
    state = place.chain.state
    lacking = state.parameters.member_bond_min - state.get_standing_bond(place.node.key.public)
    return max(0, lacking) if bond is None else bond


def _check_bond(place: Place, bond: int | None) -> None:
    """Raise Problem if the bond is too small, or the account cannot pay it. Checking this first
    spares the founder a decision on an application that the committee would refuse.
    """
    state = place.chain.state
    chosen = _choose_bond(place, bond)
    if chosen < _choose_bond(place, None):
        raise explain_reason("bond_too_small")
    if state.stake.get(place.node.key.public, "free") < chosen + state.parameters.operation_fee:
        raise explain_reason("insufficient_credits")


def _explain_refusal(gatekeeper: bytes) -> Problem:
    return Problem(
        "seat-refused",
        f"the owner of {compute_peer_id(gatekeeper)} has refused this node a seat",
        remedy="buying and selling need no seat",
        status=409,
    )
