"""Operations by which members remove another member or replace its key (`members/votes.py`), and
correct the agreed time (`members/clocks.py`)."""

from crdt.facts.upgrades import Semantics
from identity.schema import Key, TimeMs
from protocols.ledger.operations.body import Body


class VoteMember(Body, frozen=True, tag="vote_member"):
    """The signer, a member, votes that `successor` replaces another `member`. A successor of None
    is a vote to remove the member. Naming `member` as its own successor withdraws an earlier vote.
    A vote replaces the signer's earlier vote about the same member."""

    member: Key
    successor: Key | None


class TakePlace(Body, frozen=True, tag="take_place"):
    """The signer takes the place and the credits of `member`, whose key is lost or stolen, once a
    quorum of members has voted for that. The signer's program executes every version of the rules
    up to `semantics`."""

    member: Key
    semantics: Semantics


class VetoSuccession(Body, frozen=True, tag="veto_succession"):
    """The signer shows that its key is not lost, and so cancels its replacement."""


class ReportClock(Body, frozen=True, tag="report_clock"):
    """The signer, a member, states that its clock shows `clock_ms`, far behind the agreed time."""

    clock_ms: TimeMs
