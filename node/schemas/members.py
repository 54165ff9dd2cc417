"""API schemas for a committee's members, and for joining it and voting on its seats."""

from typing import Annotated, Literal

import msgspec

from identity.schema import U63_MAX
from node.schemas.answer import Answer


class MemberVote(Answer, frozen=True):
    """A member's vote to replace another member with `successor`, or to remove it if that is
    None."""

    voter: str
    successor: str | None


class CommitteeMember(Answer, frozen=True):
    """A committee member; `address` is the listening address that it announces."""

    peer_id: str
    address: str
    bonded: int
    connected: bool
    """Whether the member is connected; the node itself counts as connected."""
    clock_ahead_ms: int | None = None
    """How far the member's clock was ahead of this node's at its last report; negative if behind.
    None for the node itself, and before the first report."""
    votes: tuple[MemberVote, ...] = ()
    """Current votes to remove or replace the member; a quorum of matching votes decides."""


class Applicant(Answer, frozen=True):
    """An account that has asked for a seat, or on which this node's owner has decided. Where seats
    need consent, an admitted one is a candidate."""

    peer_id: str
    state: Literal["waiting", "admitted", "refused"]
    consents: tuple[str, ...] = ()
    """The members whose consent is in the ledger."""
    waits_for: str = ""
    """What it lacks for a seat, in words, as far as this node knows."""


class Replacement(Answer, frozen=True):
    """At `due_ms`, `successor` gets the credits and the seat of `peer_id`, unless that key
    vetoes."""

    peer_id: str
    successor: str
    due_ms: int


class Members(Answer, frozen=True):
    """The committee's current members.

    `start` is the log position after which the current epoch began.
    """

    epoch: int
    start: int
    n: int
    f: int
    q: int
    members: tuple[CommitteeMember, ...]
    next: str | None = None
    gatekeeper: str | None = None
    """The member whose owner must admit a new one; None where seats are open to every account, or
    need a quorum's consent."""
    applicants: tuple[Applicant, ...] = ()
    """Unless seats need consent, only the gatekeeper knows them."""
    seats_by_consent: bool = False
    """Whether a seat needs the consent of a quorum."""
    replacements: tuple[Replacement, ...] = ()


class Join(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to make this node a member of a committee, staking `bond` of its credits.

    The default `bond` is enough to reach the network's minimum bond. With `replaces`, the node
    takes over that member's seat and credits once a quorum has voted for it, and bonds nothing.
    """

    bond: Annotated[int, msgspec.Meta(ge=0, le=U63_MAX)] | None = None
    replaces: str | None = None


class Vote(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to vote for removing a member from the committee, or for replacing it with
    `successor`.

    A null `successor` votes to remove the member; the member's own PeerId withdraws an earlier
    vote.
    """

    member: str
    successor: str | None
