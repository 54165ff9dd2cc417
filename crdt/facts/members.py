"""Log records of votes to remove or replace a committee's members.

The rules are in `protocols/ledger/members/votes.py`.

A committee is a group of nodes that keeps a ledger, and a seat is a membership in it. In a
succession, another account takes over a member's seat and credits, and the member's account is
closed.
"""

from crdt.moves import Fact
from identity.schema import Key, TimeMs


class MemberVoted(Fact, frozen=True, tag="member_voted"):
    """Records one member's vote to remove another member from the committee, or to replace it.

    `account` voted to replace `member` with `successor`. A `successor` of None votes to remove the
    member; `member` itself as the successor withdraws an earlier vote.
    """

    account: Key
    member: Key
    successor: Key | None


class AccountSucceeded(Fact, frozen=True, tag="account_succeeded"):
    """Records that the credits of a replaced committee member passed to the account that took over
    its seat.

    This recurs whenever more credits arrive in the closed account.
    """

    account: Key
    successor: Key


class SuccessionBegan(Fact, frozen=True, tag="succession_began"):
    """Records that `successor` gets the credits and the seat of `account` at `due_ms`, unless the
    key of `account` vetoes that before."""

    account: Key
    successor: Key
    due_ms: TimeMs


class SuccessionCancelled(Fact, frozen=True, tag="succession_cancelled"):
    """Records that `account` is not replaced by `successor`: it has vetoed that, members have
    withdrawn their votes, or one of the two was banned or closed meanwhile."""

    account: Key
    successor: Key
    vetoed: bool
