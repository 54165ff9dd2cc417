"""Log records of new committees being formed, and of credits being transferred between
committees.

A committee is a group of nodes, its members, that keeps its own ledger and tolerates f dishonest
members. An existing committee, the parent, forms a new one. The genesis is a committee's initial
state, and an epoch is a period in which its members do not change. A border is the bridge over
which two committees transfer credits. Credits that have left a committee stay in its bucket
(sub-account) `transit`, and are minted in the other.
"""

from typing import Literal

from crdt.facts.upgrades import Semantics
from crdt.moves import Fact, Mentioned, Move
from identity.schema import U63, Amount, CommitteeId, Digest, Key, Name, TimeMs


class CommitteeProposed(Fact, frozen=True, tag="committee_proposed"):
    """Records the proposal of a new committee, to which every named member must consent before a
    deadline.

    Each member starts with `bond` and `free` credits.
    """

    committee: CommitteeId
    account: Key
    name: Name
    members: tuple[Key, ...]
    bond: Amount
    free: Amount
    deadline_ms: TimeMs


class CommitteeConsented(Fact, frozen=True, tag="committee_consented"):
    """Records that a member of a proposed committee agreed to join it. The member's starting
    credits are set aside until the committee forms.

    They wait in the bucket `transit`.
    """

    committee: CommitteeId
    account: Key


class CommitteeFormed(Fact, frozen=True, tag="committee_formed", omit_defaults=True):
    """Records that a new committee was formed, because all of its proposed members consented.

    The committee's genesis follows from this fact alone. The starting credits that its members set
    aside stay in this ledger's bucket `transit`, now in the new committee's name, and the same
    amounts are minted in the new committee's ledger.

    `epoch`, `start` and `orderers` are the number, the first log position and the members of the
    parent's epoch in which this fact was recorded. They are the first members whose signatures the
    new committee trusts. `supply` is the total of all credits that the network has ever minted. The
    new committee begins with version `semantics` of the rules, which is not encoded if it is 1.
    """

    committee: CommitteeId
    name: Name
    members: tuple[Key, ...]
    bond: Amount
    free: Amount
    created_ms: TimeMs
    epoch: U63
    start: U63
    orderers: tuple[Mentioned, ...]
    supply: Amount
    moves: tuple[Move, ...]
    """Has no default, so that it is always encoded."""
    semantics: Semantics = 1


class CommitteeLapsed(Fact, frozen=True, tag="committee_lapsed"):
    """Records that a proposed committee was not formed, because not all members consented in time.
    The credits set aside for it are returned."""

    committee: CommitteeId
    name: Name


class Founded(Fact, frozen=True, tag="founded"):
    """The first record in a new committee's log. It points to the record of that committee's
    formation in the parent committee's log.

    `fact` is the SHA-256 of the `committee_formed` in the entry at `position` of the parent's log.
    """

    parent: CommitteeId
    position: Amount
    fact: Digest


class Exported(Fact, frozen=True, tag="exported"):
    """Records that credits were sent to an account in another committee.

    The transfers to each committee are numbered, and this one has `number`. `link` is a hash that
    chains it to all earlier ones (`protocols/ledger/members/borders.py`). `operation` is the id of
    the operation that requested it.
    """

    committee: CommitteeId
    number: U63
    operation: Digest
    account: Key
    to: Key
    amount: Amount
    link: Digest


class Imported(Fact, frozen=True, tag="imported"):
    """Records that credits sent from another committee arrived in an account of this committee.

    `number` is the number that the sending committee gave the transfer.
    """

    committee: CommitteeId
    number: U63
    operation: Digest
    account: Key
    to: Key
    amount: Amount


class BorderRenewed(Fact, frozen=True, tag="border_renewed"):
    """Records that this committee refreshed its knowledge of another committee's membership, which
    it needs to verify transfers of credits from there.

    This renews the bridge: the members are known as of the other committee's agreed time `time_ms`.
    """

    committee: CommitteeId
    epoch: U63
    time_ms: TimeMs


FreezeReason = Literal["two_heads", "two_transfers", "overdrawn"]


class BorderFrozen(Fact, frozen=True, tag="border_frozen"):
    """Records that transfers of credits to and from another committee have stopped, because more
    than f of its members were proven to have lied.

    `operation` is the digest of the operation that proved it.
    """

    committee: CommitteeId
    reason: FreezeReason
    operation: Digest
