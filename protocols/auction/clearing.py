"""Computes an auction's winners and prices from its bids, for every kind of auction.

It is a pure function of the data in the ledger's record of the result, so anybody can recompute it.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass

from crdt.facts.auctions import AuctionAward, AuctionBid, AuctionKind, AuctionTerms
from protocols.auction import mechanisms, several_lots
from protocols.auction.open_prices import compute_dutch_price

ONE_LOT = b"\0"


@dataclass(frozen=True, slots=True)
class AuctionOutcome:
    """An auction's awards, ordered by rank and then by lot. `gap_ppm` bounds how far they may be
    from the best allocation; it is 0 if they are proven best.
    """

    awards: tuple[AuctionAward, ...] = ()
    gap_ppm: int = 0


@dataclass(frozen=True, slots=True)
class NeedsSolution:
    """The search reached its work limit without proving an optimum, so accounts may submit better
    solutions. `found` is the best outcome so far.
    """

    found: AuctionOutcome


@dataclass(frozen=True, slots=True)
class Contest:
    """The inputs that determine an auction's outcome.

    In a sealed-bid auction, `bids` are the revealed bids, sorted by bidder. In an english auction
    they are each bidder's last bid, with the best at the end. In a dutch auction there is at most
    one: that of the bidder who accepted the price.
    """

    auction: bytes
    terms: AuctionTerms
    opened_ms: int
    bids: Sequence[AuctionBid]
    seed: bytes
    work_max: int = 0
    """The work limit of the search for winning bundles; see `several_lots.resolve`."""
    submitted: several_lots.ProposedSolution | None = None
    """The best solution that accounts submitted, once the time for that is over."""


def clear(contest: Contest) -> AuctionOutcome | NeedsSolution:
    """The outcome of an auction whose bids are all in."""
    return _CLEAR_BY_KIND[contest.terms.kind](contest)


def _clear_one_lot(contest: Contest) -> AuctionOutcome:
    terms = contest.terms
    bids = [
        mechanisms.Bid(bid.bidder, bid.bundles[0].price, bid.weight_ppm) for bid in contest.bids
    ]
    is_first_price = terms.kind == "first_price"
    rules = mechanisms.FIRST_PRICE if is_first_price else mechanisms.SECOND_PRICE
    winners = rules[terms.direction](
        bids, terms.lots[0].limit, contest.seed, contest.auction, terms.units
    )
    return AuctionOutcome(
        tuple(AuctionAward(winner.bidder, ONE_LOT, winner.price) for winner in winners)
    )


def _clear_open(contest: Contest) -> AuctionOutcome:
    """Clear an english or dutch auction: the last bid, or the accepted price, wins as it is."""
    if not contest.bids:
        return AuctionOutcome()
    last = contest.bids[-1]
    price = last.bundles[0].price
    if contest.terms.kind == "dutch":
        elapsed_ms = last.time_ms - contest.opened_ms
        price = compute_dutch_price(contest.terms, elapsed_ms, last.weight_ppm)
    return AuctionOutcome((AuctionAward(last.bidder, ONE_LOT, price),))


def _clear_call(contest: Contest) -> AuctionOutcome:
    terms = contest.terms
    return AuctionOutcome(
        several_lots.assign_lots(terms, contest.bids, contest.seed, contest.auction)
    )


def _clear_bundles(contest: Contest) -> AuctionOutcome | NeedsSolution:
    draw = (contest.seed, contest.auction)
    awards, gap_ppm = several_lots.resolve(
        contest.terms, contest.bids, draw, contest.work_max, contest.submitted
    )
    outcome = AuctionOutcome(awards, gap_ppm)
    if gap_ppm and contest.submitted is None:
        return NeedsSolution(outcome)
    return outcome


_CLEAR_BY_KIND: dict[AuctionKind, Callable[[Contest], AuctionOutcome | NeedsSolution]] = {
    "first_price": _clear_one_lot,
    "vickrey": _clear_one_lot,
    "multi_unit": _clear_one_lot,
    "english": _clear_open,
    "dutch": _clear_open,
    "combinatorial": _clear_bundles,
    "call": _clear_call,
}


def has_rule(kind: AuctionKind) -> bool:
    """True for kinds whose outcome `clear` can find."""
    return kind in _CLEAR_BY_KIND
