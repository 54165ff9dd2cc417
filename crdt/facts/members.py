"""Facts about votes to remove or replace members (`protocols/economy/members/votes.py`)."""

from crdt.moves import Fact
from identity.schema import Key


class MemberVoted(Fact, frozen=True, tag="member_voted"):
    """Member `account` voted to replace `member` with `successor`. None votes to remove the member;
    `member` itself withdraws an earlier vote."""

    account: Key
    member: Key
    successor: Key | None


class AccountSucceeded(Fact, frozen=True, tag="account_succeeded"):
    """`successor` received the credits of the closed account whose seat it took over. This recurs
    whenever more credits arrive in that account."""

    account: Key
    successor: Key
