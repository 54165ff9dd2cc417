"""Facts about forming committees, and about transfers between them."""

from typing import Literal

from crdt.facts.upgrades import Semantics
from crdt.moves import Fact, Mentioned, Move
from identity.schema import U63, Amount, CommitteeId, Digest, Key, Name, TimeMs


class CommitteeProposed(Fact, frozen=True, tag="committee_proposed"):
    """A new committee was proposed: its members have until the deadline to consent, each with
    `bond` and `free` credits."""

    committee: CommitteeId
    account: Key
    name: Name
    members: tuple[Key, ...]
    bond: Amount
    free: Amount
    deadline_ms: TimeMs


class CommitteeConsented(Fact, frozen=True, tag="committee_consented"):
    """A named member consented; its credits wait in transit."""

    committee: CommitteeId
    account: Key


class CommitteeFormed(Fact, frozen=True, tag="committee_formed", omit_defaults=True):
    """The last member consented: the committee's genesis follows from this fact alone. The credits
    that its members put in transit stay there, now for the committee, and are minted in it.

    `epoch`, `start` and `orderers` describe this committee's epoch in which the fact was ordered:
    the new committee trusts certificates of these members first. `supply` is all that the network
    ever minted. The new committee begins with version `semantics` of the rules, which is not
    encoded if it is 1.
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
    """Not all members consented in time: the credits in transit are free again."""

    committee: CommitteeId
    name: Name


class Founded(Fact, frozen=True, tag="founded"):
    """The first fact of a formed committee: it names the fact that formed it. `fact` is the SHA-256
    of the `committee_formed` in the entry at `position` of the parent's log."""

    parent: CommitteeId
    position: Amount
    fact: Digest


class Exported(Fact, frozen=True, tag="exported"):
    """Credits were sent to another committee, as transfer `number` to it. `link` covers this
    transfer and all before it (`protocols/economy/members/borders.py`); `operation` is its id."""

    committee: CommitteeId
    number: U63
    operation: Digest
    account: Key
    to: Key
    amount: Amount
    link: Digest


class Imported(Fact, frozen=True, tag="imported"):
    """Credits arrived from another committee, which exported them as transfer `number`."""

    committee: CommitteeId
    number: U63
    operation: Digest
    account: Key
    to: Key
    amount: Amount


class BorderRenewed(Fact, frozen=True, tag="border_renewed"):
    """A bridge was renewed: the other committee's members are known as of its agreed time
    `time_ms`."""

    committee: CommitteeId
    epoch: U63
    time_ms: TimeMs


FreezeReason = Literal["two_heads", "two_transfers", "overdrawn"]


class BorderFrozen(Fact, frozen=True, tag="border_frozen"):
    """The operation with this digest proved that more than f members of another committee lied. No
    credits are transferred in either direction any more."""

    committee: CommitteeId
    reason: FreezeReason
    operation: Digest
