"""Facts about members whom others vote about (`protocols/economy/members/votes.py`)."""

from crdt.moves import Fact
from identity.schema import Key


class MemberVoted(Fact, frozen=True, tag="member_voted"):
    """Member `account` votes that `successor` takes the place of `member`; None: nobody does, it is
    removed; `member` itself: it stays, and a former vote is taken back."""

    account: Key
    member: Key
    successor: Key | None


class AccountSucceeded(Fact, frozen=True, tag="account_succeeded"):
    """`successor` gets the credits of an account that was closed when it took its place as a
    member; again whenever credits arrive there later."""

    account: Key
    successor: Key
