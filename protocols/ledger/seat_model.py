"""State records of applicants for committee membership (seats), and of pending key replacements."""

from dataclasses import dataclass, field

import msgspec


class _Row(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Base of the records that are encoded as arrays."""


class Applicant(_Row, frozen=True):
    """An account that has applied for a seat. Once it `is_admitted`, it is called a candidate."""

    account: bytes
    since_ms: int
    semantics: int
    """The newest version of the rules that its program executes."""
    is_volunteer: bool
    consents: tuple[bytes, ...] = ()
    """The present members that consent to its seat, the earliest first."""
    is_admitted: bool = False
    sponsor: bytes | None = None
    """The applicant's sponsor: the member that brought it in or, if that member was itself brought
    in by another, the first member of that chain. None before the first consent. An applicant that
    a committee's only member admitted is its own sponsor."""


class SeatVote(_Row, frozen=True):
    """A member's vote to seat the candidates `joining` and unseat the members `replaced`. The vote
    expires at `until_ms`."""

    member: bytes
    joining: tuple[bytes, ...]
    replaced: tuple[bytes, ...]
    until_ms: int


class Succession(_Row, frozen=True):
    """The replacement of the key `account`, which takes effect at `due_ms`."""

    account: bytes
    successor: bytes
    semantics: int
    due_ms: int
    voters: tuple[bytes, ...]
    """The members that voted for it and have not withdrawn, ascending."""
    quorum: int
    """The fewest `voters` that must remain, or the replacement is cancelled."""


@dataclass(slots=True)
class Seating:
    """Applicants, votes on seats and replacements of keys, each kind in the order it arose."""

    applicants: dict[bytes, Applicant] = field(default_factory=dict)
    votes: dict[bytes, SeatVote] = field(default_factory=dict)
    sponsors: dict[bytes, bytes] = field(default_factory=dict)
    """For each member that was a candidate, its `Applicant.sponsor`."""
    successions: dict[bytes, Succession] = field(default_factory=dict)

    def get_sponsor(self, member: bytes) -> bytes:
        return self.sponsors.get(member, member)


class SeatingRecord(_Row, frozen=True):
    """`Seating` in the encoded state."""

    applicants: tuple[Applicant, ...]
    votes: tuple[SeatVote, ...]
    sponsors: tuple[tuple[bytes, bytes], ...]
    successions: tuple[Succession, ...]


def dump_seating(seating: Seating) -> SeatingRecord | None:
    """The record of `seating`; None if it is empty, as in all states before version 7."""
    if seating == Seating():
        return None
    return SeatingRecord(
        tuple(seating.applicants.values()),
        tuple(seating.votes.values()),
        tuple(seating.sponsors.items()),
        tuple(seating.successions.values()),
    )


def load_seating(record: SeatingRecord | None) -> Seating:
    if record is None:
        return Seating()
    return Seating(
        {applicant.account: applicant for applicant in record.applicants},
        {vote.member: vote for vote in record.votes},
        dict(record.sponsors),
        {succession.account: succession for succession in record.successions},
    )
