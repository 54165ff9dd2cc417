"""Records the owner's decisions on who may take a seat (become a member of the committee). The
decisions come from commands and invitations.

A network's rules may let any account with enough bond join. While such a committee is small, its
founder acts as gatekeeper (`protocols/membership/seats.py`): this module answers applicants, and
drops the join operations of those that the founder has not admitted, before they reach consensus.
If the rules require the members' consent instead, `steward.py` submits the decisions as votes.
"""

import logging

import trio

from crdt.facts import Paid, decode_fact
from identity.keys import compute_peer_id
from node.logger.lines import about
from node.membership.seats.book import SeatBook
from node.place import NodeContext
from node.problem import Problem
from node.schemas.members import Applicant
from protocols.ledger.operations.operation import JoinCommittee
from protocols.membership.seats import FEATURE, AskSeat, Decision, TellSeat
from protocols.messages import Submit
from protocols.pbft.pool import VerifiedOperation
from protocols.step import Send

logger = logging.getLogger("econode.seats")

WAITING_MAX = 64
"""The most waiting applicants that are shown to the owner; further ones wait unseen."""
DECIDED_MAX = 1_024
"""The most stored decisions on accounts that are not members, and also the most stored invitations
that carry a seat and have not been claimed.
"""
POLL_SECONDS = 2.0
_FACTS_READ_MAX = 64


class SeatGate:
    """Admits and refuses applicants. On a member that is not the gatekeeper, it accepts a join
    operation only if the gatekeeper has forwarded it.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._book = node.services[SeatBook]
        self._pending_requests: dict[bytes, bool] = {}
        """Applicants that are still to be answered, and whether each has withdrawn."""
        self._unannounced: set[bytes] = set()
        """Applicants that have sent their join operation without asking first. They are shown to
        the owner, but get no answer.
        """
        self._has_requests = trio.Event()

    async def load(self) -> None:
        self._node.main.seat.core.screens.append(self._accepts_operation)
        self._node.transport.features.announce(FEATURE)

    async def run(self) -> None:
        while True:
            with trio.move_on_after(POLL_SECONDS):
                await self._has_requests.wait()
            requests = self._pending_requests
            self._pending_requests = {}
            self._has_requests = trio.Event()
            unannounced = self._unannounced
            self._unannounced = set()
            await self._admit_invited()
            self._forget_seated()
            for applicant in unannounced:
                self._add_waiting(applicant)
            for applicant, has_withdrawn in requests.items():
                self._answer(applicant, has_withdrawn)

    def handle(self, peer: bytes, message: AskSeat) -> None:
        if message.committee == self._node.main_id and len(self._pending_requests) < WAITING_MAX:
            self._pending_requests[peer] = message.withdrawn
            self._has_requests.set()

    def list_warnings(self) -> list[str]:
        return [
            f"{applicant.peer_id} asks for a seat in the committee:"
            f" econode member admit {applicant.peer_id}"
            for applicant in self.list_applicants()
            if applicant.state == "waiting"
        ]

    def list_applicants(self) -> tuple[Applicant, ...]:
        applicants = self._book.seats.applicants.items() if self._is_gatekeeper() else ()
        return tuple(
            Applicant(compute_peer_id(bytes.fromhex(key)), decision) for key, decision in applicants
        )

    def decide(self, applicant: bytes, is_admitted: bool) -> None:
        """Record the owner's decision, also before the applicant has asked. Raises Problem."""
        name = compute_peer_id(applicant)
        if self._node.main.committee.is_member(applicant):
            remedy = "`econode member list` shows the members"
            raise Problem("already-member", f"{name} is a member", remedy=remedy, status=409)
        if self._book.find_gatekeeper() is None and not self._needs_consent():
            if is_admitted:
                return  # seats are open, so everybody is admitted
            raise Problem(
                "seats-open",
                "nobody can refuse a seat in this committee: any account with the bond gets one",
                remedy="the members can vote one out: econode member remove PEERID",
                status=409,
            )
        self.check_may_admit()
        self._evict_if_full()
        self._book.record(applicant, "admitted" if is_admitted else "refused")

    def check_may_admit(self) -> None:
        """Raise Problem if this node has no say on seats."""
        if self._needs_consent() and not self._book.may_consent():
            raise Problem(
                "not-a-member",
                "only members decide on seats, and this node is none",
                remedy="have the members' owners run `econode member admit PEERID`",
                status=409,
            )
        gatekeeper = self._book.find_gatekeeper()
        if gatekeeper is not None and not self._is_gatekeeper():
            raise Problem(
                "not-the-founder",
                f"only {compute_peer_id(gatekeeper)} decides on seats in this committee",
                remedy="have its owner run `econode member admit PEERID`",
                status=409,
            )

    def admit_user_of(self, invitation: bytes) -> None:
        """Admit the account that will take this invitation's credits. Raises Problem."""
        invitations = self._book.seats.invitations
        may_admit = self._is_gatekeeper() or self._book.may_consent()
        if may_admit and invitation.hex() not in invitations:
            self._book.change(invitations=(*invitations, invitation.hex())[-DECIDED_MAX:])

    def _needs_consent(self) -> bool:
        return self._node.main.chain.state.books.has_seats_by_consent

    def _evict_if_full(self) -> None:
        """If the list of decisions is full, drop its oldest admission. The list can fill up because
        each invitation adds an admission that may never be used. Raises Problem if all decisions
        are refusals.
        """
        decisions = self._book.list_decisions()
        if len(decisions) < DECIDED_MAX:
            return
        oldest = next((key for key, is_admitted in decisions.items() if is_admitted), None)
        if oldest is None:
            raise Problem(
                "too-many-admissions",
                f"{DECIDED_MAX} accounts are refused a seat, which is the limit",
                remedy="stop the node, and delete seats.json in its home to forget them",
                status=409,
            )
        self._book.record(oldest, None)

    def _is_gatekeeper(self) -> bool:
        return self._book.find_gatekeeper() == self._node.key.public

    def _accepts_operation(self, request: VerifiedOperation, peer: bytes) -> bool:
        """Whether to accept an operation from `peer` for ordering; only join operations are
        filtered. See `protocols.pbft.core.Screen`."""
        if type(request.operation.body) is not JoinCommittee or self._needs_consent():
            return True
        node = self._node
        gatekeeper = self._book.find_gatekeeper()
        committee = node.main.committee
        applicant = request.signer
        is_forwarded = peer == gatekeeper and gatekeeper != node.key.public
        if not committee.is_member(node.key.public) or is_forwarded:
            return True
        # Accept only the applicant's next operation in nonce order. One with a later nonce could
        # stay queued, and be executed after the committee or the owner's decision has changed. An
        # honest node sends a dropped operation again.
        is_next = request.operation.nonce == node.main.chain.get_next_nonce(applicant)
        if gatekeeper is None:
            return is_next or committee.is_member(peer)
        if committee.is_member(applicant) or not is_next:
            return is_next  # the rules refuse a second seat
        if gatekeeper != node.key.public:
            return False
        if self._book.seats.applicants.get(applicant.hex()) != "admitted":
            if len(self._unannounced) < WAITING_MAX:
                self._unannounced.add(applicant)
            return False
        # The other members take the operation only from the gatekeeper.
        node.driver.send(Send(None, Submit(committee=committee.id, operations=(request.data,))))
        return True

    def _answer(self, applicant: bytes, has_withdrawn: bool) -> None:
        decision: Decision | None = self._book.seats.applicants.get(applicant.hex())
        if has_withdrawn:
            if decision == "waiting":
                self._book.record(applicant, None)
            return
        gatekeeper = self._book.find_gatekeeper()
        if gatekeeper is None or self._node.main.committee.is_member(applicant):
            decision = "admitted"
        elif not self._is_gatekeeper():
            return  # the applicant is behind, and asks the right member once it has caught up
        elif decision == "refused":
            self._book.record(applicant, None)  # forget the refusal, so that it may ask again
        else:
            self._add_waiting(applicant)
        answer = TellSeat(decision or "waiting", committee=self._node.main_id)
        self._node.send_to(applicant, answer)

    def _add_waiting(self, applicant: bytes) -> None:
        """Show the owner a new request."""
        applicants = self._book.seats.applicants
        if applicant.hex() in applicants or not self._is_gatekeeper():
            return
        waiting = [key for key, decision in applicants.items() if decision == "waiting"]
        if len(waiting) >= WAITING_MAX:
            return
        self._book.record(applicant, "waiting")
        name = compute_peer_id(applicant)
        logger.warning(
            "%s asks for a seat in the committee; to let it in: econode member admit %s",
            name,
            name,
            extra=about("seat_requested", peer=name),
        )

    def _forget_seated(self) -> None:
        """Forget the admissions of current members. An admission is good for one seat: a member
        that was removed needs another."""
        is_member = self._node.main.committee.is_member
        applicants = self._book.seats.applicants
        remaining = {
            key: decision
            for key, decision in applicants.items()
            if decision == "refused" or not is_member(bytes.fromhex(key))
        }
        self._book.change(applicants=remaining)

    async def _admit_invited(self) -> None:
        """For each invitation with a seat that has been claimed, admit the newcomer. An invitation
        is an account with credits, so the newcomer is the first account to which it has paid them.
        """
        place = self._node.main
        for invitation in self._book.seats.invitations:
            account = bytes.fromhex(invitation)
            is_unused = place.chain.get_next_nonce(account) == 1
            if is_unused:
                continue
            await place.flush()
            rows = await self._node.ledger.read_facts(
                place.id, count_max=_FACTS_READ_MAX, kind="paid", account=account
            )
            facts = (decode_fact(row.data) for row in rows)
            payees = [
                fact.to for fact in facts if isinstance(fact, Paid) and fact.account == account
            ]
            newcomer = payees[0] if payees else self._node.key.public
            # Anybody who has the invitation can use it, so it does not overrule a refusal.
            is_refused = self._book.list_decisions().get(newcomer) is False
            if newcomer != self._node.key.public and not is_refused:
                self._evict_if_full()
                self._book.record(newcomer, "admitted")
            remaining = tuple(
                other for other in self._book.seats.invitations if other != invitation
            )
            self._book.change(invitations=remaining)
