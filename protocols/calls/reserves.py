"""Plans how many credits a buyer prepays at its recent sellers, so that calls go on while the
committee is unreachable.

A tab is the payment channel with one seller, and its cover is the prepaid balance. A tab lapses at
the end of its term, unless a further payment renews it.
"""

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from protocols.calls.tabs import UNSPENT_MAX
from protocols.ledger.tabs.rules import TAB_DEPOSIT, TERM_MS

FUNDED_MAX = 16
"""The most sellers whose tabs are funded ahead."""
WEALTH_PARTS = 5
"""Funding ahead stops when cover and deposits reach 1/WEALTH_PARTS of the buyer's credits."""
RENEW_MS = TERM_MS // 2
"""A tab is renewed when only this much of its term is left. The rest outlasts an overnight
outage of the committee.
"""
RENEWALS_MAX = 16
"""Each renewal must add at least one credit. A tab is therefore filled to this many credits below
its target, which leaves room for this many renewals.
"""
FEES_MIN = 20
"""Except for a renewal, a payment is at least this many times the fee of an operation."""


class TabBalance(NamedTuple):
    """One of the buyer's tabs: its unspent credits, and the time that is left of its term."""

    unspent: int
    left_ms: int


class BuyerFunds(NamedTuple):
    """The buyer's free credits, its limit on unspent cover, and the fee of an operation."""

    free: int
    prepaid_max: int
    fee: int


def plan_reserves(
    recent: Sequence[bytes], tabs: Mapping[bytes, TabBalance], funds: BuyerFunds
) -> dict[bytes, int]:
    """The credits to add now to each seller's tab.

    `recent` lists the sellers, the most recently used first, and `tabs` holds all the buyer's tabs.
    The sellers get equal shares. A quarter of `prepaid_max`, or one full tab if that is less, is
    kept free for a new seller.
    """
    unspent = sum(tab.unspent for tab in tabs.values())
    # A wide tab's excess serves one job, and must not starve the other sellers' reserves.
    tied_up = sum(min(tab.unspent, UNSPENT_MAX) + TAB_DEPOSIT for tab in tabs.values())
    tied_up_max = (funds.free + tied_up) // WEALTH_PARTS
    unspent_max = funds.prepaid_max - min(UNSPENT_MAX, funds.prepaid_max // 4)
    payment_min = FEES_MIN * max(1, funds.fee)
    share_min = payment_min + RENEWALS_MAX
    affordable = min(unspent_max // share_min, tied_up_max // (share_min + TAB_DEPOSIT))
    sellers = recent[: min(FUNDED_MAX, affordable)]
    plan: dict[bytes, int] = {}
    for seller in sellers:
        share = min(UNSPENT_MAX, unspent_max // len(sellers))
        share = min(share, tied_up_max // len(sellers) - TAB_DEPOSIT)
        tab = tabs.get(seller)
        deposit = 0 if tab else TAB_DEPOSIT
        available = min(unspent_max - unspent, tied_up_max - tied_up - deposit)
        credits = _choose_credits(tab, share, available, payment_min)
        if credits and unspent + credits <= funds.prepaid_max:
            plan[seller] = credits
            unspent = unspent + credits
            tied_up = tied_up + credits + deposit
    return plan


def _choose_credits(tab: TabBalance | None, share: int, available: int, payment_min: int) -> int:
    """The credits to add to one tab, or 0.

    Cover cannot be taken out of a tab. So a tab that holds much more than its share is not renewed:
    it lapses, and is opened again with its share. Nor may a renewal exceed UNSPENT_MAX, since the
    seller would count the excess as spent.
    """
    missing = min(available, share - RENEWALS_MAX - (tab.unspent if tab else 0))
    is_new_or_depleted = tab is None or 3 * missing >= tab.unspent  # a quarter or more is gone
    if missing >= payment_min and is_new_or_depleted:
        return missing
    overfunded_from = min(UNSPENT_MAX, share * 9 // 8)
    if tab is None or tab.left_ms > RENEW_MS or tab.unspent >= overfunded_from:
        return 0
    return max(1, missing)
