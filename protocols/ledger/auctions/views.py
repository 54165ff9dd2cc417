"""Read-only queries on general auctions: views, prices, and the operations that an account should
submit now (its duties).
"""

from protocols.auction.open_prices import compute_dutch_price, compute_next_bid, is_within
from protocols.genesis import PPM
from protocols.ledger.auction_model import (
    Auction,
    AuctionDuty,
    AuctionDutyKind,
    AuctionView,
    SolutionWanted,
    list_opened,
)
from protocols.ledger.auctions.bids import find_last_winning_ms, get_standing
from protocols.ledger.books import Books

_DUTIES: dict[str, AuctionDutyKind] = {
    "auction_commit": "bid",
    "auction_reveal": "reveal",
    "auction_delivery": "deliver",
    "auction_acceptance": "accept",
}


def view_auction(books: Books, auction: Auction) -> AuctionView:
    terms = auction.terms
    standing = get_standing(auction)
    price = standing.bundles[0].price if standing else None
    if auction.stage == "auction_accept" and standing is None:
        price = compute_dutch_price(terms, books.time_ms - auction.opened_ms, PPM)
    return AuctionView(
        auction=auction.id,
        opener=auction.opener,
        terms=terms,
        opened_ms=auction.opened_ms,
        stage=auction.stage,
        stage_deadline_ms=auction.stage_deadline_ms,
        overdue=auction.overdue,
        waiting=tuple(auction.waiting),
        bidders=(*auction.bids, *auction.placed),
        standing=standing.bidder if standing else None,
        price=price,
        agreements=tuple(agreement for _, agreement in sorted(auction.agreements.items())),
    )


def quote_price(books: Books, auction: Auction, bidder: bytes, now_ms: int) -> int | None:
    """The price at which `bidder` could become the best bidder.

    In an English auction, that is the next valid bid. In a Dutch auction, it is the price at the
    agreed time `now_ms`, or at the last time that still beats a rival's acceptance. None for other
    auctions, and if no further bid can win.
    """
    terms = auction.terms
    weight_ppm = auction.weights.get(bidder) or books.reputation.weight_ppm(bidder)
    if auction.stage == "auction_accept":
        elapsed_ms = now_ms - auction.opened_ms
        if books.rules.earliest_dutch:
            last_ms = find_last_winning_ms(auction, bidder)
            if last_ms < 0 or bidder in auction.placed:
                return None
            elapsed_ms = min(elapsed_ms, last_ms)
        return compute_dutch_price(terms, elapsed_ms, weight_ppm)
    if auction.stage != "auction_bid":
        return None
    standing = get_standing(auction)
    price = max(1, terms.lots[0].limit)
    if standing is not None:
        price = compute_next_bid(
            terms, weight_ppm, (standing.bundles[0].price, standing.weight_ppm)
        )
    return price if price > 0 and is_within(terms, price) else None


def list_auction_duties(books: Books, me: bytes) -> list[AuctionDuty]:
    """The operations that auctions await from account `me`, in the order the auctions were opened.
    An auction without listed bidders awaits no particular account, so it gives no duty to bid;
    `view_auction` shows such auctions."""
    duties = [
        _make_duty(staged, _DUTIES[staged.stage], me)
        for staged in books.list_todo(me)
        if isinstance(staged, Auction) and staged.stage in _DUTIES
    ]
    if books.committee.is_member(me):
        duties += [
            _make_duty(staged, "inventory", me)
            for staged in books.list_overdue()
            if isinstance(staged, Auction) and me not in staged.inventories
        ]
    return duties


def list_solutions_wanted(books: Books, me: bytes) -> list[SolutionWanted]:
    """Auctions that wait for better winners, and would accept a solution from `me`."""
    return [
        SolutionWanted(
            auction=auction.id,
            seed=auction.seed,
            terms=auction.terms,
            bids=list_opened(auction),
            winners=auction.solution,
            proof=auction.proof,
            deadline_ms=auction.stage_deadline_ms,
        )
        for auction in books.auctions.values()
        if auction.stage == "auction_solution" and auction.may_speak(me)
    ]


def _make_duty(auction: Auction, kind: AuctionDutyKind, me: bytes) -> AuctionDuty:
    return AuctionDuty(
        kind=kind,
        auction=auction.id,
        phase=auction.stage,
        deadline_ms=auction.stage_deadline_ms,
        commitment=auction.bids[me].commitment if kind == "reveal" else None,
    )
