"""Builds the ledger database's row of a running general auction from the state alone.

This serves a node that starts from a state snapshot, and so has not seen the earlier log. Its row
counts only the bids that the state still holds, and omits winners whose agreements have ended.
"""

from crdt.auctions import AuctionRow
from protocols.ledger.auction_model import Auction
from protocols.ledger.auctions.bids import get_standing

_STATES = {
    "auction_commit": "bidding",
    "auction_bid": "bidding",
    "auction_accept": "bidding",
    "auction_reveal": "revealing",
    "auction_solution": "revealing",
}
"""The row's state for each phase; every later phase is "delivering"."""


def make_auction_row(auction: Auction) -> AuctionRow:
    """The row of an auction between two batches."""
    standing = get_standing(auction)
    price = standing.bundles[0].price if standing else None
    awards = [agreement.award for _, agreement in sorted(auction.agreements.items())]
    if awards:
        price = sum(award.price for award in awards)
    sealed = sum(bid.commitment is not None for bid in auction.bids.values())
    return AuctionRow(
        auction=auction.id,
        opener=auction.opener,
        kind=auction.terms.kind,
        direction=auction.terms.direction,
        title=auction.terms.lots[0].name,
        lots=len(auction.terms.lots),
        state=_STATES.get(auction.stage, "delivering"),
        bids=max(sealed + len(auction.placed), len(awards)),
        price=price,
        winners=b"".join(award.winner for award in awards),
        pending=len(awards),
        opened_ms=auction.opened_ms,
        deadline_ms=auction.stage_deadline_ms,
        ended_ms=None,
    )
