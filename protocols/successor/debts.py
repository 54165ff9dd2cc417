"""Carries payments for calls into a successor, where signatures for the former network are void.

A tab's escrow goes back to its buyer. The part that the seller had earned but could not claim
becomes a debt on account, which the buyer's node settles like any other.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from identity.keys import PrivateKey
from protocols.calls.accounts import ACCOUNT_TAB, Account, drop_lost_payments
from protocols.calls.rates import MICRO
from protocols.calls.tabs import Terms, Total
from protocols.committee import Committee
from protocols.economy.books import Books
from protocols.economy.tabs.rules import compute_due


def carry_debts(
    books: Books,
    debts: Iterable[Account],
    totals: Iterable[tuple[bytes, Total]],
    key: PrivateKey,
    successor: Committee,
) -> list[Account]:
    """The accounts of the node with `key` in the successor. `books` is the state that is taken
    over, and `totals` has the buyer and the latest total of each of the node's tabs."""
    accounts = {
        (account.buyer, account.seller): drop_lost_payments(account, books) for account in debts
    }
    for buyer, total in totals:
        pair = (buyer, total.seller)
        tab = books.tabs.get(*pair)
        if tab and tab.number == total.tab and (due := compute_due(tab, total.amount) * MICRO):
            debt = accounts.get(pair, Account(*pair))
            accounts[pair] = replace(debt, amount=debt.amount + due, billed=debt.billed + due)
    return [
        replace(account, statement=_sign(account, key, successor)) for account in accounts.values()
    ]


def _sign(account: Account, key: PrivateKey, committee: Committee) -> bytes:
    if account.buyer != key.public:
        return b""  # the buyer sends its total with the next call
    terms = Terms(committee.network, committee.id, account.buyer, account.seller, ACCOUNT_TAB)
    return terms.sign(key, 1, account.amount)
