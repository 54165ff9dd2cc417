"""Handles evidence that a node has cheated: verifies it, forwards it to peers, and submits it to
the committee for punishment.

Evidence is two contradicting statements: two votes of one member, or two certificates of one
committee for the same log position (a fork). A node sends new evidence to its peers at once, and
again from time to time until the offender is punished. Submitting it ("accusing") costs a fee, so
members take turns some seconds apart, and usually only the first pays.

After a fork this node stops taking part in that committee: see
docs/adr/0018-forks-and-frozen-committees.md. A committee of one member is not halted for good: see
docs/adr/0083-founders-and-splits.md.
"""

import logging
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import sha256

import trio

from identity import schema
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.ledger.ledger import LedgerFull
from node.ledger.rows import LedgerError
from node.logger.lines import about
from node.machine import open_files
from node.network.links.rate import RateLimit
from node.pbft.driver import read_clock_ms
from node.place import NodeContext, Place
from protocols.ledger import evidence
from protocols.ledger.evidence import AllegedOffence, Evidence, TellEvidence, UnknownMembers
from protocols.ledger.operations.operation import Accuse, AccuseCommittee
from protocols.pbft.committee import Committee
from protocols.pbft.evidence import Offence
from protocols.router import encode_frame
from protocols.step import Equivocation

logger = logging.getLogger("econode.docket")

CASES_MAX = 1_024
CASES_OFFENDER_MAX = 4
"""The most offences kept for one offender: one is enough to punish it."""
WAITING_MAX = 64
"""The most pieces of received evidence that wait to be checked. Further ones are dropped; peers
resend them.
"""
CHECKS_PER_SECOND_MAX, CHECKS_BURST_MAX = 2.0, 32
"""The rate limit on the evidence that is checked for one peer."""
LIMITS_MAX = 1_024
"""The most peers with such a rate limit; beyond it, the oldest is forgotten."""
TELL_SECONDS = 30.0
TELL_MAX = 16
"""Every TELL_SECONDS, up to this many unpunished cases are resent, each time to another peer."""
TURN_SECONDS = 5.0
"""The delay between one member's turn to accuse and the next member's."""
AGAIN_SECONDS = 60.0
"""The time after which an unpunished offence is submitted again. The earlier attempt may have
failed because this node's account lacked credits for the fee.
"""
TICK_SECONDS = 1.0
EVIDENCE_BYTES_MAX = evidence.EVIDENCE_FILE_BYTES_MAX


@dataclass(slots=True)
class EvidenceCase:
    """Verified evidence of one act of cheating, which this node holds in order to report it to the
    committee.

    `due_s` is when this node submits an accusation (trio's clock), unless another node does first.
    `seen_ms` is unknown for forks of peers' logs.
    """

    claim: AllegedOffence
    evidence: Evidence
    seen_ms: int | None
    due_s: float


class Docket:
    """Keeps the cases of cheating that this node knows of, each with its evidence."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self.cases: dict[bytes, EvidenceCase] = {}
        self._rate_limits: dict[bytes, RateLimit] = {}
        self._unchecked_sender, self._unchecked = trio.open_memory_channel[tuple[bytes, Evidence]](
            WAITING_MAX
        )
        self._resend_round = 0

    async def load(self) -> None:
        """Load the stored evidence, and halt committees that it shows forked.

        Raises LedgerError.
        """
        for id_, data, seen_ms in await self._node.ledger.read_evidence(count_max=CASES_MAX):
            try:
                proof = schema.decode(data, Evidence, size_max=EVIDENCE_BYTES_MAX)
                claim = evidence.read_claim(proof, self._node.network)
            except InvalidBytes as error:
                raise LedgerError(
                    f"the stored proof of cheating {id_.hex()[:16]} is damaged: {error}"
                ) from None
            self.cases[claim.id] = EvidenceCase(
                claim, proof, seen_ms, self._choose_accusation_time(claim)
            )
        for place in self._node.places.values():
            self.apply(place)

    def apply(self, place: Place) -> None:
        """Stop taking part in the committee of `place` if it is proven to be forked."""
        case = self.find_fork(place.id)
        if case is not None and not place.seat.is_halted:
            place.seat.halt()
            logger.error(
                "ALARM: committee %s certified two conflicting logs at position %d; this node"
                " takes no part in it any more (econode evidence show %s)",
                place.name,
                case.claim.position,
                case.claim.id.hex()[:16],
                extra=about(
                    "committee_forked",
                    committee=place.name,
                    position=case.claim.position,
                    offence=case.claim.id,
                ),
            )

    async def run(self) -> None:
        """Check received evidence, accuse offenders and resend evidence, until cancelled."""
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._check_received)
            nursery.start_soon(self._resend_periodically)
            while True:
                await trio.sleep(TICK_SECONDS)
                for case in list(self.cases.values()):
                    if trio.current_time() >= case.due_s:
                        self._accuse(case)

    # --- what comes in ------------------------------------------------------------------------

    def on_votes(self, place: Place, seen: Equivocation) -> None:
        """Handle two contradicting votes that this node saw itself: it accuses at once."""
        first = seen.first.data
        second = seen.second.data
        offence = self.note_votes(place, first, second)
        if offence is not None:
            place.accuser.accuse(offence.offender, Accuse(first, second))

    def note_votes(self, place: Place, first: bytes, second: bytes) -> Offence | None:
        """Record and forward two contradicting votes; None if they prove nothing punishable."""
        proof = Evidence("votes", place.id, first, second)
        try:
            claim = evidence.check(proof, self._node.network, self.find_committee)
        except InvalidBytes:
            return None  # the votes are too large to submit, or their epoch is unknown
        if self.is_punished(claim):
            return None
        if claim.id not in self.cases and self._store_case(claim, proof):
            logger.warning(
                "%s cheated: it signed two different votes for one position in the log",
                _format_offender(claim),
                extra=about("equivocation_seen", offence=claim.id),
            )
            self._broadcast(proof)
        return Offence(claim.offender, claim.id)

    def handle(self, peer: bytes, message: TellEvidence) -> None:
        """Queue a peer's evidence for checking. Raises InvalidBytes if it is malformed."""
        limit = self._rate_limits.get(peer)
        if limit is None:
            if len(self._rate_limits) >= LIMITS_MAX:
                del self._rate_limits[next(iter(self._rate_limits))]
            limit = self._rate_limits[peer] = RateLimit(CHECKS_PER_SECOND_MAX, CHECKS_BURST_MAX)
        if not limit.take(trio.current_time()):
            return
        claim = evidence.read_claim(message.evidence, self._node.network)
        if claim.kind == "log" or claim.id in self.cases or not self._has_capacity(claim):
            return  # forks of peers' logs spread by log replication instead
        try:
            self._unchecked_sender.send_nowait((peer, message.evidence))
        except trio.WouldBlock:
            logger.info(
                "too much evidence is waiting to be checked; it is told again later",
                extra=about("evidence_busy"),
            )

    async def take(self, told: Evidence, source: bytes | None = None) -> AllegedOffence:
        """Check evidence against a voter or a committee, store it, and forward it.

        It goes to every peer but `source`. Raises InvalidBytes if it proves nothing, and
        UnknownMembers if it cannot be checked here or is too old.
        """
        claim = evidence.check(told, self._node.network, self.find_committee)
        if claim.kind == "votes" and claim.committee not in self._node.places:
            raise UnknownMembers(claim)  # nobody here could punish it
        if claim.kind == "committee" and await self._is_expired(claim):
            raise UnknownMembers(claim)
        if (
            claim.id not in self.cases
            and not self.is_punished(claim)
            and self._store_case(claim, told)
        ):
            logger.warning(
                "this node received valid proof of cheating by %s",
                _format_offender(claim),
                extra=about("evidence_told", offence=claim.id),
            )
            self._broadcast(told, source)
            place = self._node.places.get(claim.committee)
            if place is not None:
                self.apply(place)
        return claim

    async def take_fork(self, committee: bytes, first: bytes, second: bytes) -> None:
        """Handle two conflicting certificates that this node found itself: it accuses at once."""
        proof = Evidence("committee", committee, first, second)
        try:
            claim = await self.take(proof)
        except InvalidBytes as error:
            logger.warning(
                "two signed log entries of committee %s seemed to conflict, but are no valid proof"
                " of cheating: %s",
                committee.hex(),
                error,
                extra=about("evidence_proves_nothing"),
            )
            return
        case = self.cases.get(claim.id)
        if case is not None:
            self._accuse(case)

    async def _check_received(self) -> None:
        async for peer, proof in self._unchecked:
            try:
                await self.take(proof, peer)
            except UnknownMembers:
                continue  # this node may be behind; peers resend it
            except InvalidBytes as error:
                self._node.transport.faults.note(peer, f"evidence: {error}")

    # --- what is known ------------------------------------------------------------------------

    def find_committee(self, committee: bytes, epoch: int) -> Committee | None:
        """A committee's members in an epoch, or None. They come from that committee's log, or from
        the record kept by a committee that exchanges credits with it.
        """
        place = self._node.places.get(committee)
        if place is not None:
            return place.chain.find_committee(epoch)
        for place in self._node.places.values():
            border = place.chain.state.get_border(committee)
            for known in border.epochs if border is not None else ():
                if known.epoch == epoch:
                    return Committee(
                        self._node.network, committee, epoch, known.members, known.start
                    )
        return None

    def find_fork(self, committee: bytes) -> EvidenceCase | None:
        """The case that proves that the committee certified two different entries at one position,
        and so must be halted; None if there is none.
        """
        forks = (case for case in self.cases.values() if case.claim.offender == committee)
        return next((case for case in forks if not self._is_single_member_fork(case.claim)), None)

    def _is_single_member_fork(self, claim: AllegedOffence) -> bool:
        """Whether the claim is a fork of a committee of one member. Such a fork does not halt it.

        A lone member that continued after a restore from a backup may have signed two histories by
        accident. A peer that holds the lost history must not be able to end the network with it.
        """
        signers = self.find_committee(claim.committee, claim.epoch)
        return claim.kind == "committee" and signers is not None and signers.n == 1

    def list_warnings(self) -> list[str]:
        return [
            f"the only member of a committee signed two conflicting logs at position"
            f" {case.claim.position}: econode evidence show {case.claim.id.hex()[:16]}"
            for case in self.cases.values()
            if self._is_single_member_fork(case.claim)
        ]

    def is_punished(self, claim: AllegedOffence) -> bool:
        """Whether the offender has been punished.

        A member is punished once it is banned and has lost its bond. A forked committee is punished
        once all of this node's committees that exchange credits with it have frozen those
        transfers.
        """
        if claim.kind == "votes":
            place = self._node.places.get(claim.committee)
            return place is not None and place.chain.state.is_banned(claim.offender)
        borders = [
            place.chain.state.get_border(claim.offender)
            for place in self.list_bordering(claim.offender)
        ]
        return bool(borders) and all(border is not None and border.frozen for border in borders)

    def list_bordering(self, committee: bytes) -> list[Place]:
        """This node's places in the committees that exchange credits with the given one."""
        places = self._node.places.values()
        return [place for place in places if place.chain.state.get_border(committee) is not None]

    def list_alarms(self) -> list[str]:
        """Alarms for the owner, in words."""
        fork_alarms = [
            f"committee {place.name} certified two conflicting logs at position"
            f" {case.claim.position}: it is halted here (evidence {case.claim.id.hex()[:16]})"
            for place in self._node.places.values()
            if (case := self.find_fork(place.id)) is not None
        ]
        return fork_alarms + open_files.list_alarms() + self._node.executor.health.list_alarms()

    async def _is_expired(self, claim: AllegedOffence) -> bool:
        """Whether evidence of a fork is too old to act on.

        It is once the signers' epoch ended so long ago that they may have their bonds back. They
        could then forge a fork at no risk, and so halt the present committee.
        """
        place = self._node.places.get(claim.committee)
        if place is None:
            return False  # the committee that gets the accusation checks its age
        if claim.epoch >= place.committee.epoch:
            return False
        following = place.chain.find_committee(claim.epoch + 1)
        if following is None:
            return True
        ended_ms = await self._node.ledger.read_entry_time(place.id, following.start)
        unbonding_ms = place.chain.state.parameters.unbonding_ms
        return ended_ms is None or ended_ms < place.chain.get_time_ms() - unbonding_ms

    # --- what is done -------------------------------------------------------------------------

    def _has_capacity(self, claim: AllegedOffence) -> bool:
        case_count = sum(case.claim.offender == claim.offender for case in self.cases.values())
        return len(self.cases) < CASES_MAX and case_count < CASES_OFFENDER_MAX

    def _store_case(self, claim: AllegedOffence, proof: Evidence) -> bool:
        if not self._has_capacity(claim):
            return False
        now_ms = read_clock_ms()
        try:
            self._node.ledger.put_evidence(claim.id, schema.encode(proof), now_ms)
        except LedgerFull:
            return False  # the disk is behind; peers resend it
        self.cases[claim.id] = EvidenceCase(
            claim, proof, now_ms, self._choose_accusation_time(claim)
        )
        return True

    def _choose_accusation_time(self, claim: AllegedOffence) -> float:
        """The time (trio's clock) at which this node submits the accusation, unless another has.

        Members take turns in an order derived from the offence's id. Non-members come last.
        """
        me = self._node.key.public
        places = self._list_punishing_places(claim)
        members = places[0].committee.members if places else ()
        order = sorted(members, key=lambda key: sha256(claim.id + key).digest())
        turn = order.index(me) if me in order else len(order)
        return trio.current_time() + TURN_SECONDS * turn

    def _list_punishing_places(self, claim: AllegedOffence) -> list[Place]:
        if claim.kind == "committee":
            return self.list_bordering(claim.offender)
        place = self._node.places.get(claim.committee)
        return [] if place is None else [place]

    def _accuse(self, case: EvidenceCase) -> None:
        """Submit the evidence to each committee that can still punish the offence."""
        claim = case.claim
        proof = case.evidence
        case.due_s = trio.current_time() + AGAIN_SECONDS
        if self.is_punished(claim):
            case.due_s = float("inf")
            return
        for place in self._list_punishing_places(claim):
            if claim.kind == "votes":
                place.accuser.accuse(claim.offender, Accuse(proof.first, proof.second))
                continue
            body = AccuseCommittee(claim.offender, proof.first, proof.second)
            if place.chain.state.convicts(body):
                place.accuser.accuse(claim.offender, body)

    def _broadcast(self, proof: Evidence, source: bytes | None = None) -> None:
        frame = encode_frame(TellEvidence(proof))
        for link in self._node.transport.links():
            if link.connected and link.peer != source:
                self._node.transport.send(link.peer, frame)

    async def _resend_periodically(self) -> None:
        """Resend unpunished evidence to one peer after another: a peer may have been offline."""
        while True:
            await trio.sleep(TELL_SECONDS)
            peers = sorted(link.peer for link in self._node.transport.links() if link.connected)
            if peers:
                self._resend_round += 1
                for proof in self._list_open():
                    frame = encode_frame(TellEvidence(proof))
                    self._node.transport.send(peers[self._resend_round % len(peers)], frame)

    def _list_open(self) -> Iterator[Evidence]:
        cases = [case for case in self.cases.values() if self._is_open(case.claim)]
        return (case.evidence for case in cases[-TELL_MAX:])

    def _is_open(self, claim: AllegedOffence) -> bool:
        """Whether the offence can be checked here, and is not punished yet."""
        known = self.find_committee(claim.committee, claim.epoch)
        return known is not None and not self.is_punished(claim)


def _format_offender(claim: AllegedOffence) -> str:
    if claim.kind == "votes":
        return compute_peer_id(claim.offender)
    return claim.offender.hex()
