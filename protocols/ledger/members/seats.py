"""Membership by consent: an account applies for a seat in the committee, a quorum admits it, and it
waits as a candidate until a vote seats it.

Admission says who may have a seat, and a later vote says when. Only the members can see whether a
candidate is connected, so each votes for the candidates that it finds ready
(`protocols/membership/seating.py`). Candidates are seated only if the committee then has at least
four members, or in exchange for members: a committee of two or three needs all its members, so it
stalls more often than a committee of one.
"""

from collections import Counter

from msgspec.structs import replace

from crdt.facts import MemberJoined, MemberLeft
from crdt.facts.seats import SeatConsented, SeatRequested, SeatRequestEnded, SeatsVoted
from protocols.genesis import MEMBERS_MAX
from protocols.ledger.amounts import compute_moves
from protocols.ledger.books import Books
from protocols.ledger.members import upgrades
from protocols.ledger.operations.operation import JoinCommittee
from protocols.ledger.operations.seats import ConsentSeat, Volunteer, VoteSeats
from protocols.ledger.refused import OperationRefused
from protocols.ledger.seat_model import Applicant, SeatVote
from protocols.pbft.committee import BYZANTINE_MEMBERS_MIN

APPLICANTS_MAX = 256
VOTE_LIFETIME_MS = 600_000
"""How long a vote on seats counts. It is short, because the vote reports who is connected now."""


def apply_for_seat(books: Books, signer: bytes, body: JoinCommittee | Volunteer) -> None:
    """Record the signer's application, or change its terms. The caller has checked that the signer
    could be a member. Raises OperationRefused."""
    if not books.has_seats_by_consent:
        raise OperationRefused("seats_open")
    applicants = books.seating.applicants
    is_volunteer = isinstance(body, Volunteer)
    books.require_free(signer, body.bond)
    displaced = None if signer in applicants else _find_displaced(books)
    applicant = applicants.get(signer) or Applicant(signer, books.time_ms, 0, is_volunteer)
    applicants[signer] = replace(applicant, semantics=body.semantics, is_volunteer=is_volunteer)
    moves = compute_moves((signer, "free", signer, "bonded", body.bond))
    books.emit(SeatRequested(account=signer, bond=body.bond, volunteer=is_volunteer, moves=moves))
    if displaced is not None:
        withdraw(books, displaced)


def admit(books: Books, successor: bytes, rules_version: int) -> None:
    """Make a removed member's successor a candidate: a quorum has already voted for it."""
    books.seating.applicants[successor] = Applicant(
        successor,
        books.time_ms,
        rules_version,
        is_volunteer=False,
        is_admitted=True,
        sponsor=successor,
    )


def withdraw(books: Books, applicant: bytes) -> None:
    """End an application."""
    del books.seating.applicants[applicant]
    books.emit(SeatRequestEnded(account=applicant))


def consent(books: Books, signer: bytes, body: ConsentSeat) -> None:
    """Record or take back a member's consent. Raises OperationRefused.

    An applicant stays admitted when the members change. But if it then has fewer consents than the
    present quorum, any member can revoke the admission by refusing consent.
    """
    upgrades.require_member(books, signer)
    applicant = books.seating.applicants.get(body.applicant)
    if applicant is None:
        raise OperationRefused("no_such_applicant")
    consents = tuple(member for member in applicant.consents if member != signer)
    if body.consents:
        consents = applicant.consents if signer in applicant.consents else (*consents, signer)
    has_quorum = len(consents) >= books.committee.q
    is_admitted = has_quorum or (body.consents and applicant.is_admitted)
    changed = replace(applicant, consents=consents, is_admitted=is_admitted)
    if changed == applicant:
        raise OperationRefused("seat_consent_unchanged")
    if body.consents and applicant.sponsor is None:
        is_alone = books.committee.n == 1
        sponsor = applicant.account if is_alone else books.seating.get_sponsor(signer)
        changed = replace(changed, sponsor=sponsor)
    books.seating.applicants[body.applicant] = changed
    books.emit(
        SeatConsented(
            account=signer, applicant=body.applicant, consents=body.consents, admitted=is_admitted
        )
    )


def vote(books: Books, signer: bytes, body: VoteSeats) -> None:
    """Record a member's vote; `enact` acts on it at the batch's end. Raises OperationRefused."""
    upgrades.require_member(books, signer)
    if not books.has_seats_by_consent:
        raise OperationRefused("seats_open")
    if body.epoch != books.committee.epoch:
        raise OperationRefused("epoch_passed")
    until_ms = books.time_ms + VOTE_LIFETIME_MS
    books.seating.votes[signer] = SeatVote(signer, body.joining, body.replaced, until_ms)
    books.emit(SeatsVoted(account=signer, joining=body.joining, replaced=body.replaced))


def list_candidates(books: Books) -> list[Applicant]:
    """The admitted applicants that could be members now, in the order in which they applied."""
    return [
        applicant
        for applicant in books.seating.applicants.values()
        if applicant.is_admitted and is_eligible(books, applicant)
    ]


def is_eligible(books: Books, applicant: Applicant) -> bool:
    """Whether the applicant still has the bond and the program that a member needs."""
    account = applicant.account
    return (
        applicant.semantics >= books.semantics
        and books.get_standing_bond(account) >= books.parameters.member_bond_min
        and not (books.is_banned(account) or account in books.closed)
    )


def enact(books: Books) -> None:
    """At the end of a batch, seat the candidates for which a quorum has voted. If the batch changes
    the members in another way, nobody is seated, since the votes assumed the former membership."""
    seating = books.seating
    committee = books.committee
    seating.votes = {
        key: ballot for key, ballot in seating.votes.items() if ballot.until_ms > books.time_ms
    }
    is_expelling = books.has_offender and any(map(books.is_banned, committee.members))
    if not seating.votes or books.joining or books.leaving or is_expelling:
        return
    votes_to_seat = Counter(key for ballot in seating.votes.values() for key in set(ballot.joining))
    votes_to_replace = Counter(
        key for ballot in seating.votes.values() for key in set(ballot.replaced)
    )
    joining = [
        candidate
        for candidate in list_candidates(books)
        if votes_to_seat[candidate.account] >= committee.q
    ]
    voted_out = [key for key in committee.members if votes_to_replace[key] >= committee.q]
    replaced = voted_out[: len(joining)]
    new_size = committee.n + len(joining) - len(replaced)
    grows_too_little = committee.n < new_size < BYZANTINE_MEMBERS_MIN
    if new_size > MEMBERS_MAX or grows_too_little:
        return
    for candidate in joining:
        books.joining.add(candidate.account)
        upgrades.note_joiner(books, candidate.account, candidate.semantics)
        seating.sponsors[candidate.account] = candidate.sponsor or candidate.account
        books.emit(MemberJoined(account=candidate.account, bond=0))
    for member in replaced:
        books.leaving.add(member)
        books.emit(MemberLeft(account=member))
        _keep_as_candidate(books, member)


def reset_for_new_epoch(books: Books) -> None:
    """At the start of an epoch, drop all seat votes, and the consents of former members."""
    seating = books.seating
    committee = books.committee
    seating.votes = {}
    seating.sponsors = {
        key: sponsor for key, sponsor in seating.sponsors.items() if committee.is_member(key)
    }
    waiting = seating.applicants
    seating.applicants = {}
    for account, applicant in waiting.items():
        if books.has_seats_by_consent and not committee.is_member(account):
            consents = tuple(filter(committee.is_member, applicant.consents))
            is_admitted = applicant.is_admitted or len(consents) >= committee.q
            changed = replace(applicant, consents=consents, is_admitted=is_admitted)
            seating.applicants[account] = changed


def _keep_as_candidate(books: Books, member: bytes) -> None:
    """Keep a member that was replaced for its silence as a candidate, so that it can return. A
    member that voted for its own replacement wants to leave, and is not kept.
    """
    seating = books.seating
    if member in seating.votes and member in seating.votes[member].replaced:
        return
    seating.applicants[member] = Applicant(
        account=member,
        since_ms=books.time_ms,
        semantics=upgrades.get_announced(books, member),
        is_volunteer=True,
        is_admitted=True,
        sponsor=seating.get_sponsor(member),
    )


def _find_displaced(books: Books) -> bytes | None:
    """The applicant to drop if the list is full: the oldest without any member's consent. Raises
    OperationRefused if there is none to drop.
    """
    applicants = books.seating.applicants.values()
    if len(applicants) < APPLICANTS_MAX:
        return None
    for applicant in applicants:
        if not (applicant.consents or applicant.is_admitted):
            return applicant.account
    raise OperationRefused("too_many_applicants")
