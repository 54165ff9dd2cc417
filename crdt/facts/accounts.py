"""Facts about accounts: payments, and bonds."""

from crdt.moves import Fact
from identity.schema import Amount, Key, TimeMs


class Paid(Fact, frozen=True, tag="paid"):
    """A transfer."""

    account: Key
    to: Key
    amount: Amount


class PaidAll(Fact, frozen=True, tag="paid_all"):
    """Several transfers at once: the moves say to whom, and how much."""

    account: Key


class Bonded(Fact, frozen=True, tag="bonded"):
    """Free credits became a bond."""

    account: Key
    amount: Amount


class UnbondingBegan(Fact, frozen=True, tag="unbonding_began"):
    """A part of a bond is being taken back: it becomes free at `due_ms` and can be slashed until
    then."""

    account: Key
    amount: Amount
    due_ms: TimeMs


class Unbonded(Fact, frozen=True, tag="unbonded"):
    """A part of a bond became free."""

    account: Key
    amount: Amount
