"""Carries debts for direct calls into a successor: a network that replaces one that lost its
quorum. Signatures for the former network are void there.

A tab's escrow goes back to its buyer. The part that the seller had earned but could not claim
becomes a debt on account, which the buyer's node settles like any other.
"""

from collections.abc import Iterable

from msgspec.structs import replace

from identity.keys import PrivateKey
from protocols.calls.accounts import ACCOUNT_TAB, CallAccount, drop_lost_payments
from protocols.calls.rates import MICRO
from protocols.calls.tabs import TabTerms, Total
from protocols.ledger.books import Books
from protocols.ledger.tabs.rules import compute_payout
from protocols.pbft.committee import Committee


def carry_debts(
    books: Books,
    debts: Iterable[CallAccount],
    totals: Iterable[tuple[bytes, Total]],
    key: PrivateKey,
    successor: Committee,
) -> list[CallAccount]:
    """The debts to and from the node with `key` in the successor. `books` is the inherited
    state, and `totals` has the buyer and the latest total of each of the node's tabs."""
    debts_by_pair = {
        (account.buyer, account.seller): drop_lost_payments(account, books) for account in debts
    }
    for buyer, total in totals:
        pair = (buyer, total.seller)
        tab = books.tabs.get(*pair)
        if (
            tab
            and tab.number == total.tab
            and (unclaimed_micro := compute_payout(tab, total.amount) * MICRO)
        ):
            debt = debts_by_pair.get(pair, CallAccount(*pair))
            debts_by_pair[pair] = replace(
                debt, amount=debt.amount + unclaimed_micro, billed=debt.billed + unclaimed_micro
            )
    return [
        replace(account, statement=_sign(account, key, successor))
        for account in debts_by_pair.values()
    ]


def _sign(account: CallAccount, key: PrivateKey, committee: Committee) -> bytes:
    if account.buyer != key.public:
        return b""  # the buyer sends its total with the next call
    terms = TabTerms(committee.network, committee.id, account.buyer, account.seller, ACCOUNT_TAB)
    return terms.sign(key, 1, account.amount)
