"""API schemas for balances, payments and bonds."""

from typing import Annotated

import msgspec

from identity.schema import Positive
from node.schemas.answer import Answer
from protocols.ledger.operations.payments import PAYMENTS_MAX

ACCOUNTS_PER_PAGE_MAX = 1_000


class Unbonding(Answer, frozen=True):
    """Staked credits that an account is withdrawing. They become spendable at `due_ms` or soon
    after.

    `due_ms` is agreed time.
    """

    amount: int
    due_ms: int


class Account(Answer, frozen=True):
    """One account's balance, split into credits that are spendable, staked, locked as deposits or
    in escrow.

    `bonded` includes the amounts in `unbondings`.
    """

    peer_id: str
    free: int
    bonded: int
    locked: int
    escrow: int
    unbondings: tuple[Unbonding, ...] = ()


class Stake(Answer, frozen=True):
    """The balances of a committee's accounts after the log entry at `position`.

    `transit` is the net amount sent to other committees. `conserved`: no credits were lost or
    created; null on a light node, which cannot check that.
    """

    position: int
    accounts: tuple[Account, ...]
    transit: int
    treasury: int
    burned: int
    minted: int
    conserved: bool | None
    next: str | None = None


class Transfer(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to pay `amount` credits from this node's account to the account with the peer id
    `to`."""

    to: str
    amount: Positive


class Payments(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to make several payments atomically: all or none."""

    payments: Annotated[tuple[Transfer, ...], msgspec.Meta(min_length=1, max_length=PAYMENTS_MAX)]


class Bond(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to stake `amount` credits of this node's account as a bond, or to withdraw them
    from the bond."""

    amount: Positive
