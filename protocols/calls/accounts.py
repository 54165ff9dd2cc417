"""Work on account: calls that are paid by a signed total for which nothing is in escrow.

Each buyer and seller have one such total, which only grows. The buyer settles it by `prepay`
operations, whose sum the ledger keeps in a cell. So both sides see what is owed, and settling needs
only the buyer and the committee. Amounts are in millionths of a credit.
"""

from typing import Annotated

import msgspec
from msgspec.structs import replace

from identity.schema import U63, Key
from protocols.calls.rates import MICRO
from protocols.ledger.books import Books
from protocols.ledger.cells.rules import PREPAID_DEPOSIT, SERIES_UNIT, count_prepaid
from protocols.ledger.operations.tabs import STATEMENT_BYTES_MAX

PURPOSE = b"econode/debts/v1"
"""The `purpose` field of a `prepay` operation that settles a total on account."""
ACCOUNT_TAB = (1 << 48) - 1
"""The tab number in a total on account. No real tab has it, so it cannot be claimed from escrow."""
OVERDUE_SECONDS = 600
"""A debt is overdue once the committee has been reachable for this long without its payment."""


class CallAccount(msgspec.Struct, frozen=True, array_like=True):
    """The signed total on account between two nodes, and how much of it the ledger has shown paid.

    `settled` counts the credits in the cell's present `series`, and `settled_before` those in cells
    that the buyer has deleted. The seller has waited `waited_s` for the total `awaited` to be paid.
    It knew of `accounts_known` accounts when the debt began; later ones count as new keys.
    """

    buyer: Key
    seller: Key
    statement: Annotated[bytes, msgspec.Meta(max_length=STATEMENT_BYTES_MAX)] = b""
    amount: U63 = 0
    series: U63 = 0
    settled: U63 = 0
    settled_before: U63 = 0
    awaited: U63 = 0
    waited_s: U63 = 0
    accounts_known: U63 = 0
    billed: U63 = 0
    """At the seller: the sum of its bills. A buyer can sign more, to use up the others' credit."""

    @property
    def at_risk(self) -> int:
        """The amount that is billed and signed but unpaid, which the seller could lose."""
        return max(0, min(self.amount, self.billed) - self.paid)

    @property
    def paid(self) -> int:
        return (self.settled_before + self.settled) * MICRO

    @property
    def owed(self) -> int:
        return max(0, self.amount - self.paid)

    @property
    def is_overdue(self) -> bool:
        return self.paid < self.awaited and self.waited_s >= OVERDUE_SECONDS


def apply_payments(account: CallAccount, books: Books) -> CallAccount:
    """The account with the payments that the ledger shows. A ledger that lags changes nothing."""
    cell = count_prepaid(books.cells, account.buyer, account.seller, PURPOSE)
    series, settled = divmod(cell, SERIES_UNIT)
    if (series, settled) <= (account.series, account.settled):
        return account
    if series == account.series:
        return replace(account, settled=settled)
    before = account.settled_before + account.settled
    return replace(account, series=series, settled=settled, settled_before=before)


def drop_lost_payments(account: CallAccount, books: Books) -> CallAccount:
    """The account without the payments that a ledger has lost by going back to `books`."""
    cell = count_prepaid(books.cells, account.buyer, account.seller, PURPOSE)
    series, settled = divmod(cell, SERIES_UNIT)
    was_deleted = not cell and account.series <= books.cells.revision
    if was_deleted or (series, settled) >= (account.series, account.settled):
        return account
    before = account.settled_before
    if series != account.series:
        before = max(0, before - settled)
    return replace(account, series=series, settled=settled, settled_before=before, waited_s=0)


def add_waiting_time(account: CallAccount, seconds: int) -> CallAccount:
    """The account after `seconds` in which its buyer could have settled it."""
    if not account.owed or account.is_overdue:
        return account
    if account.paid >= account.awaited:
        return replace(account, awaited=account.amount, waited_s=0)
    return replace(account, waited_s=account.waited_s + seconds)


def count_payable(books: Books, buyer: bytes, seller: bytes) -> int:
    """The whole credits that the buyer could settle now, after the fee and the cell's deposit."""
    deposit = 0 if count_prepaid(books.cells, buyer, seller, PURPOSE) else PREPAID_DEPOSIT
    return max(0, books.stake.get(buyer, "free") - books.parameters.operation_fee - deposit)
