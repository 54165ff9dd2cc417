"""Facts about accounts: payments, and bonds."""

from crdt.moves import Fact
from identity.schema import Amount, Key, TimeMs


class Paid(Fact, frozen=True, tag="paid"):
    """A transfer."""

    account: Key
    to: Key
    amount: Amount


class PaidAll(Fact, frozen=True, tag="paid_all"):
    """Several transfers in one operation; the moves list the recipients and amounts."""

    account: Key


class Bonded(Fact, frozen=True, tag="bonded"):
    """Free credits became a bond."""

    account: Key
    amount: Amount


class UnbondingBegan(Fact, frozen=True, tag="unbonding_began"):
    """A withdrawal of part of a bond began: it becomes free at `due_ms` and can be slashed until
    then."""

    account: Key
    amount: Amount
    due_ms: TimeMs


class Unbonded(Fact, frozen=True, tag="unbonded"):
    """A part of a bond became free."""

    account: Key
    amount: Amount
