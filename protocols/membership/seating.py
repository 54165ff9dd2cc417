"""Decides a member's votes on membership: which applicants it admits, and when it gives one a seat
or replaces an absent member.

The committee grows to four and then to seven, the sizes at which it survives one more fault. It
takes other sizes only if the applicant's owner and a quorum's owners have asked for that. With
standing consent, a node votes without asking its owner.

A seat is a membership of the committee. An applicant becomes a candidate once members have admitted
it by their consents; members then vote to seat it. A volunteer is an applicant that asks to be
seated only once the members have seen it steadily connected. An applicant's sponsor is inherited
from the first member that consents to it, so all whom one member brought in share a sponsor. Those
whom a lone member admits are their own sponsors.
"""

from collections import Counter
from collections.abc import Mapping, Sequence, Set
from dataclasses import dataclass
from itertools import combinations

from protocols.ledger.books import Books
from protocols.ledger.members.seats import VOTE_LIFETIME_MS, list_candidates
from protocols.ledger.operations.seats import ConsentSeat, VoteSeats
from protocols.ledger.seat_model import Applicant
from protocols.membership.seats import ShowReadiness
from protocols.membership.uptime import STEADY_MS, UptimeRecord
from protocols.pbft.committee import BYZANTINE_MEMBERS_MIN

TARGET_SIZES = (BYZANTINE_MEMBERS_MIN, 7)
SPONSORED_MAX = 2
"""The most seats that automatic consent gives to members with one sponsor. They may all be one
owner's machines, and must not become a quorum.
"""
COMPARED_MAX = 16
"""The most ready candidates that are searched for a fully connected group."""

PAUSE_MS_MAX = 64 * VOTE_LIFETIME_MS


@dataclass(frozen=True, slots=True)
class Observer:
    """What the member `me` knows besides the ledger."""

    me: bytes
    now_ms: int
    linked: Set[bytes]
    """The accounts that the member is connected to, and the member itself."""
    reports: Mapping[bytes, ShowReadiness]
    """The recent reports of applicants that have caught up with the ledger."""
    attendance: UptimeRecord
    decisions: Mapping[bytes, bool]
    """The decisions of this node's owner, by account: True if the owner admitted the account (by a
    command or an invitation), False if the owner refused it.
    """
    has_standing_consent: bool = True

    def is_steady(self, applicant: Applicant) -> bool:
        """Whether the applicant has been running and connected for a day."""
        report = self.reports.get(applicant.account)
        if report is None or report.running_ms < STEADY_MS:
            return False
        return self.attendance.is_steady(applicant.account, applicant.since_ms, self.now_ms)


class VotePacer:
    """Exponential backoff for repeating a vote that wins no quorum, since each vote costs a fee."""

    def __init__(self) -> None:
        self._vote: VoteSeats | None = None
        self._voters: set[bytes] = set()
        self._pause_ms = self._next_ms = 0

    def try_cast(self, books: Books, vote: VoteSeats, now_ms: int) -> bool:
        """Whether to cast `vote` now. A changed vote is cast at once. An unchanged vote is repeated
        after the pause, or as soon as another member begins to vote for a candidate.
        """
        voters = {key for key, cast in books.seating.votes.items() if cast.joining}
        if vote != self._vote:
            self._vote = vote
            self._voters = set()
            self._pause_ms = 0
        elif voters <= self._voters and now_ms < self._next_ms:
            return False
        self._voters |= voters
        next_pause_ms = 2 * self._pause_ms if self._pause_ms else VOTE_LIFETIME_MS
        self._pause_ms = min(next_pause_ms, PAUSE_MS_MAX)
        # Align repeats to multiples of the pause. Votes expire, so members must repeat theirs at
        # about the same time for a quorum of them to be valid at once.
        self._next_ms = (now_ms // self._pause_ms + 1) * self._pause_ms
        return True


def choose_operation(books: Books, observer: Observer) -> ConsentSeat | VoteSeats | None:
    """The operation that the member should submit now, if any."""
    for applicant in books.seating.applicants.values():
        if (consents := _choose_consent(books, observer, applicant)) is not None:
            return ConsentSeat(applicant.account, consents)
    wanted = _plan_seats(books, observer)
    cast = books.seating.votes.get(observer.me)
    current_vote = (
        (cast.joining, cast.replaced) if cast and cast.until_ms > observer.now_ms else ((), ())
    )
    if wanted == current_vote:
        return None
    return VoteSeats(books.committee.epoch, *wanted)


def list_ready(books: Books, observer: Observer) -> list[Applicant]:
    """The candidates that could act as members at once, in the order in which they applied.

    Each has caught up with the ledger, and is connected to every member that this one reaches.
    """
    present = observer.linked & set(books.committee.members)
    return [
        candidate
        for candidate in list_candidates(books)
        if observer.decisions.get(candidate.account, True)
        and candidate.account in observer.linked
        and (report := observer.reports.get(candidate.account)) is not None
        and present <= set(report.linked)
        and (not candidate.is_volunteer or observer.is_steady(candidate))
    ]


def _choose_consent(books: Books, observer: Observer, applicant: Applicant) -> bool | None:
    """True to consent to the applicant, False to take consent back, None to change nothing."""
    decision = observer.decisions.get(applicant.account)
    has_consented = observer.me in applicant.consents
    if decision is False:
        can_revoke_admission = applicant.is_admitted and len(applicant.consents) < books.committee.q
        return False if has_consented or can_revoke_admission else None
    if has_consented:
        return None
    if decision:
        return True
    is_backed = bool(applicant.consents) and not applicant.is_admitted
    if observer.has_standing_consent and is_backed and observer.is_steady(applicant):
        return True if _is_within_sponsor_limit(books, observer, [applicant], ()) else None
    return None


def _plan_seats(books: Books, observer: Observer) -> tuple[tuple[bytes, ...], tuple[bytes, ...]]:
    """The candidates that this member wants to seat, and the members that they would replace."""
    ready = list_ready(books, observer)
    n = books.committee.n
    if not observer.has_standing_consent:
        ready = [candidate for candidate in ready if observer.decisions.get(candidate.account)]
    if not ready:
        return (), ()
    # Members may find different candidates acceptable. To converge, each member prefers the
    # candidates that already have the most votes.
    votes = Counter(key for vote in books.seating.votes.values() for key in vote.joining)
    ready.sort(key=lambda candidate: -votes[candidate.account])
    silent = observer.attendance.list_silent(observer.now_ms)
    for member in silent if observer.has_standing_consent else ():
        group = _find_group(books, observer, ready, 1, (member,))
        if group and not _is_being_replaced(books, member):
            return group, (member,)
    if n >= BYZANTINE_MEMBERS_MIN:
        owner_approved = [
            candidate
            for candidate in ready
            if not candidate.is_volunteer and observer.decisions.get(candidate.account)
        ]
        if group := _find_group(books, observer, owner_approved, 1, ()):
            return group, ()
    for size in TARGET_SIZES:
        if size > n:
            return _find_group(books, observer, ready, size - n, ()), ()
    return (), ()


def _is_being_replaced(books: Books, member: bytes) -> bool:
    """Whether members are voting to replace this member's lost key with a new one. The new key
    inherits the seat, so the seat must not go to a candidate.
    """
    is_voted_on = any(
        subject == member and successor for (_, subject), successor in books.votes.items()
    )
    return is_voted_on and member not in books.seating.successions


def _find_group(
    books: Books,
    observer: Observer,
    ready: Sequence[Applicant],
    size: int,
    replaced: Sequence[bytes],
) -> tuple[bytes, ...]:
    """The first group of `size` candidates that are all connected to each other, and that gives no
    sponsor too many seats. Empty if there is no such group.
    """
    for group in combinations(ready[:COMPARED_MAX], size):
        keys = tuple(sorted(candidate.account for candidate in group))
        is_connected = all(
            one == other or other in observer.reports[one].linked for one in keys for other in keys
        )
        if is_connected and _is_within_sponsor_limit(books, observer, group, replaced):
            return keys
    return ()


def _is_within_sponsor_limit(
    books: Books, observer: Observer, group: Sequence[Applicant], replaced: Sequence[bytes]
) -> bool:
    """Whether seating `group` leaves each of its sponsors with at most SPONSORED_MAX seats.
    Candidates that this node's owner has admitted are exempt.
    """
    staying = (key for key in books.committee.members if key not in replaced)
    seats = Counter(
        [*map(books.seating.get_sponsor, staying), *(candidate.sponsor for candidate in group)]
    )
    return all(
        seats[candidate.sponsor] <= SPONSORED_MAX or observer.decisions.get(candidate.account)
        for candidate in group
    )
