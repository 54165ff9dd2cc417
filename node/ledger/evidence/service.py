"""Implements the API for evidence: proofs that a node or a committee signed contradictory
statements."""

from collections.abc import Sequence

import trio

from crdt.facts import Slashed, decode_fact
from crdt.heads import ForkProof
from crdt.replica import ReplicaFull, find_generation
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id
from node.ledger.evidence.schemas import (
    EvidenceItem,
    EvidenceList,
    EvidenceState,
    Punishment,
)
from node.monitoring.evidence import Docket, EvidenceCase
from node.pages import cut_page
from node.place import NodeContext, Place
from node.problem import Problem, not_found
from node.services.orders import order
from protocols.ledger import evidence
from protocols.ledger.evidence import AllegedOffence, Evidence, UnknownMembers
from protocols.ledger.operations.operation import Accuse, AccuseCommittee

SLASHES_READ_MAX = 1_000


class EvidenceService:
    """Lists proofs that a node or a committee signed contradictory statements, exports them as
    files, and submits them so that the offender is punished.

    Methods may raise `Problem`, and may be cancelled; the conventions of `NodeService` apply.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node

    async def recent(self, limit: int, cursor: str | None = None) -> EvidenceList:
        known = self._list_cases()
        slashes = await self._read_slashes()
        page, next_cursor = cut_page(known, lambda case: case.claim.id.hex(), limit, cursor)
        items = tuple(self._describe(case, slashes) for case in page)
        return EvidenceList(evidence=items, total=len(known), next=next_cursor)

    async def show(self, prefix: str) -> EvidenceItem:
        """Describe the case whose id begins with `prefix`. Problems: not-found, ambiguous."""
        return self._describe(self._find(prefix), await self._read_slashes())

    async def get_file(self, prefix: str) -> bytes:
        """The evidence as a file that `econode evidence verify` checks anywhere."""
        await trio.lowlevel.checkpoint()
        return evidence.encode_file(self._find(prefix).evidence, self._node.network)

    async def submit(self, data: bytes, committee: str | None) -> EvidenceItem:
        """Verify an evidence file, pass it on to peers, and submit an accusation.

        The accusation goes to each committee that can punish the offender, or only to `committee`.
        Returns once it is executed; or at once if this node cannot pay the fee, leaving it to
        peers. Problems: invalid-evidence, no-evidence, another-committee, already-punished,
        already-ordered, expired, and the committee's refusals.
        """
        try:
            proof = evidence.check_network(evidence.decode_file(data), self._node.network)
        except InvalidBytes as error:
            raise Problem(
                "invalid-evidence",
                f"not a file of evidence of this network: {error.reason}",
                remedy="give one that `econode evidence show ID --out FILE` wrote",
            ) from None
        claim = await self._verify_and_record(proof)
        if claim.kind == "log":
            await self._freeze_author(proof)
        else:
            for place in self._choose_punishing_committees(claim, committee):
                await self._accuse(place, claim, proof)
        return await self.show(claim.id.hex())

    # --- submitting ---------------------------------------------------------------------------

    async def _verify_and_record(self, proof: Evidence) -> AllegedOffence:
        docket = self._node.services[Docket]
        try:
            claim = evidence.read_claim(proof, self._node.network)
            if docket.is_punished(claim):
                raise Problem(
                    "already-punished",
                    "that offender has been punished already",
                    remedy="nothing is left to do: econode evidence list",
                    status=409,
                )
            if claim.kind == "log":
                return evidence.check(proof, self._node.network, docket.find_committee)
            return await docket.take(proof)
        except UnknownMembers as unknown:
            raise self._explain_unknown_members(unknown.claim) from None
        except InvalidBytes as error:
            raise Problem(
                "no-evidence",
                f"the evidence is invalid: {error.reason}",
                remedy="evidence of cheating is two validly signed statements by one signer that"
                " contradict each other: docs/spec/protocol.md, Evidence",
            ) from None

    def _explain_unknown_members(self, claim: AllegedOffence) -> Problem:
        if claim.committee in self._node.places:
            return Problem(
                "expired",
                f"the offence is from epoch (membership period) {claim.epoch} of that committee,"
                " which ended too long ago: its members may have their security deposits back, so"
                " the offence can no longer be punished",
                status=409,
            )
        return not_found(
            "committee",
            claim.committee.hex(),
            "submit it to a node that takes part in that committee, or follows it",
        )

    def _choose_punishing_committees(
        self, claim: AllegedOffence, committee: str | None
    ) -> Sequence[Place]:
        if claim.kind == "votes":
            places = [self._node.places[claim.committee]]
        else:
            places = self._node.services[Docket].list_bordering(claim.offender)
        if committee is None:
            return places
        chosen = [place for place in places if committee in (place.name, place.id.hex())]
        if not chosen:
            names = ", ".join(place.name for place in places) or "none of this node's"
            raise Problem(
                "another-committee",
                f"committee {committee!r} cannot punish that offence",
                remedy=f"committees that can: {names}",
                status=409,
            )
        return chosen

    async def _accuse(self, place: Place, claim: AllegedOffence, proof: Evidence) -> None:
        if place.accuser.is_pending(claim.offender):
            raise Problem(
                "already-ordered",
                "this node already has an accusation of cheating pending in committee"
                f" {place.name}",
                remedy="see its outcome: econode evidence show " + claim.id.hex()[:16],
                status=409,
            )
        if not place.accuser.can_pay():
            return  # the peers have the evidence, and will submit the accusation
        body: Accuse | AccuseCommittee = Accuse(proof.first, proof.second)
        if claim.kind != "votes":
            body = AccuseCommittee(claim.offender, proof.first, proof.second)
            if not place.chain.state.convicts(body):
                return
        try:
            await order(place, body)
        except Problem as problem:
            # The peers have the evidence already, and one of them may have accused first.
            if problem.type not in ("already-punished", "frozen"):
                raise

    async def _freeze_author(self, proof: Evidence) -> None:
        await trio.lowlevel.checkpoint()
        if not self._node.is_account(proof.subject):
            raise Problem(
                "unknown-account",
                f"{compute_peer_id(proof.subject)} never held credits here, so no node stores that"
                " peer's log, and a proof that it signed two versions of its log has no effect",
                status=404,
            )
        fork = ForkProof.make(proof.subject, 0, proof.first, proof.second)
        try:
            self._node.logs.take_fork(fork.encode())
        except ReplicaFull as full:
            raise Problem("replica-full", str(full), status=503) from None

    # --- known cases --------------------------------------------------------------------------

    def _list_cases(self) -> list[EvidenceCase]:
        """List all known cases: the offences of members and committees, newest first, and then the
        cases in which a peer signed two versions of its own log.
        """
        cases = sorted(
            self._node.services[Docket].cases.values(),
            key=lambda case: case.seen_ms or 0,
            reverse=True,
        )
        return cases + [self._to_case(fork) for fork in self._list_forks()]

    def _list_forks(self) -> list[ForkProof]:
        replica = self._node.logs.replica
        return replica.get_forks() + replica.list_former_forks()

    def _to_case(self, fork: ForkProof) -> EvidenceCase:
        proof = evidence.from_fork(fork)
        claim = evidence.read_claim(proof, self._node.network)
        return EvidenceCase(claim, proof, None, float("inf"))

    def _find(self, prefix: str) -> EvidenceCase:
        matches = [case for case in self._list_cases() if case.claim.id.hex().startswith(prefix)]
        if not matches:
            raise not_found("evidence", prefix, "`econode evidence list` shows the known offences")
        if len(matches) > 1:
            detail = f"the ids of {len(matches)} offences begin with {prefix}"
            raise Problem("ambiguous", detail, remedy="give more digits")
        return matches[0]

    async def _read_slashes(self) -> dict[tuple[bytes, bytes], Punishment]:
        """Read the burned bonds that this node's ledger records, by (committee, offender)."""
        await self._node.ledger.flush()
        slashes: dict[tuple[bytes, bytes], Punishment] = {}
        for place in self._node.places.values():
            rows = await self._node.ledger.read_facts(
                place.id, kind="slashed", count_max=SLASHES_READ_MAX, newest_first=True
            )
            for row in rows:
                fact = decode_fact(row.data)
                assert isinstance(fact, Slashed)
                slashes[place.id, fact.offender] = Punishment(
                    what="slashed",
                    committee=place.name,
                    position=row.position,
                    amount=fact.amount,
                )
        return slashes

    def _describe(
        self, case: EvidenceCase, slashes: dict[tuple[bytes, bytes], Punishment]
    ) -> EvidenceItem:
        claim = case.claim
        place = self._node.places.get(claim.committee)
        name = claim.committee.hex() if place is None else place.name
        punishments = self._list_punishments(claim, slashes)
        is_committee_fork = claim.kind == "committee"
        signer_proofs = (
            evidence.list_double_signers(case.evidence, self._node.network)
            if is_committee_fork
            else ()
        )
        claims = [evidence.read_claim(proof, self._node.network) for proof in signer_proofs]
        return EvidenceItem(
            id=claim.id.hex(),
            kind=claim.kind,
            state=self._compute_state(claim, bool(punishments)),
            offender=name if is_committee_fork else compute_peer_id(claim.offender),
            committee="" if claim.kind == "log" else name,
            epoch=claim.epoch,
            statement=claim.statement,
            slot=claim.slot,
            seen_ms=case.seen_ms,
            punished=tuple(punishments),
            halted=is_committee_fork and place is not None and place.seat.is_halted,
            double_signers=tuple(compute_peer_id(signer.offender) for signer in claims),
        )

    def _list_punishments(
        self, claim: AllegedOffence, slashes: dict[tuple[bytes, bytes], Punishment]
    ) -> list[Punishment]:
        node = self._node
        if claim.kind == "log":
            replica = node.logs.replica
            if find_generation(claim.position) < replica.get_generation(claim.offender):
                return [Punishment(what="frozen-log", committee="", position=claim.position)]
            if (fork := replica.get_fork(claim.offender)) is None:
                return []
            return [Punishment(what="frozen-log", committee="", position=fork.position)]
        if claim.kind == "committee":
            places = node.services[Docket].list_bordering(claim.offender)
            borders = [(place, place.chain.state.get_border(claim.offender)) for place in places]
            return [
                Punishment(what="frozen-border", committee=place.name)
                for place, border in borders
                if border is not None and border.frozen
            ]
        if not node.services[Docket].is_punished(claim):
            return []
        place = node.places[claim.committee]
        unknown = Punishment(what="slashed", committee=place.name)
        return [slashes.get((place.id, claim.offender), unknown)]

    def _compute_state(self, claim: AllegedOffence, is_punished: bool) -> EvidenceState:
        if is_punished:
            return "punished"
        places = self._node.places.values()
        if any(place.accuser.is_pending(claim.offender) for place in places):
            return "ordered"
        if claim.kind == "votes":
            members = self._node.services[Docket].find_committee(claim.committee, claim.epoch)
            return "seen" if members is not None else "expired"
        return "seen"
