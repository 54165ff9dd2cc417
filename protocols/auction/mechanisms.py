"""Payment rules of sealed-bid auctions, on integers. Bids are weighted by their bidders'
reputation. In a forward auction the bidders buy; in a reverse auction they sell.

First price: the best bids win, and each winner trades at its own bid. No winner makes a loss, but
bidding the true value earns nothing, so bidders shade their bids. No other bid changes a winner's
price, which makes this the rule to choose if the seller and the committee may collude.

Second price with weights (an affine maximiser): a bid scores price * weight (forward, the highest
wins) or price / weight (reverse, the lowest wins), compared exactly by cross-multiplying. A winner
trades at the least competitive price with which it would still have won. So no bidder profits by
lying, and none makes a loss (Vickrey 1961; Edelman, Ostrovsky, Schwarz 2007 for weights).

A tie goes to the smaller sha256(seed + auction + bidder), with a seed that is fixed after the bids
were committed. A price that only ties counts as winning exactly if the bidder wins that tie.
"""

from collections.abc import Callable, Sequence
from dataclasses import dataclass
from functools import cmp_to_key

from protocols.auction.commit_reveal import compute_draw


@dataclass(frozen=True, slots=True)
class Bid:
    """A bid of `price` credits. `weight_ppm` is the bidder's reputation weight, above 0."""

    bidder: bytes
    price: int
    weight_ppm: int


@dataclass(frozen=True, slots=True)
class UnitAward:
    """One unit goes to `bidder`, who pays (forward) or is paid (reverse) `price`."""

    bidder: bytes
    price: int


def award_reverse(
    bids: Sequence[Bid], budget: int, seed: bytes, auction: bytes, units: int = 1
) -> list[UnitAward]:
    """Second-price awards for the `units` best offers to sell, best first.

    Offers above `budget` do not count. With prices a and weights w, bidder i beats j if a_i * w_j <
    a_j * w_i. If j is the best loser, winner i is paid a_j * w_i / w_j: rounded down if i would win
    a tie with j, and otherwise the largest integer strictly below. If there is no loser, each
    winner is paid the budget.
    """
    ranked = rank_reverse(bids, budget, seed, auction)
    awards = []
    for bid in ranked[:units]:
        price = budget
        if len(ranked) > units:
            loser = ranked[units]
            scaled = loser.price * bid.weight_ppm
            if _wins_tie(bid, loser, seed, auction):
                price = scaled // loser.weight_ppm
            else:
                price = -(-scaled // loser.weight_ppm) - 1
        awards.append(UnitAward(bid.bidder, min(price, budget)))
    return awards


def award_forward(
    bids: Sequence[Bid], reserve: int, seed: bytes, auction: bytes, units: int = 1
) -> list[UnitAward]:
    """Second-price awards for the `units` best offers to buy, best first.

    Offers below `reserve` do not count. With prices b and weights w, bidder i beats j if b_i * w_i
    > b_j * w_j. If j is the best loser, winner i pays b_j * w_j / w_i: rounded up if i would win a
    tie with j, and otherwise the smallest integer strictly above. Every winner pays at least the
    reserve.
    """
    ranked = rank_forward(bids, reserve, seed, auction)
    awards = []
    for bid in ranked[:units]:
        price = reserve
        if len(ranked) > units:
            loser = ranked[units]
            scaled = loser.price * loser.weight_ppm
            if _wins_tie(bid, loser, seed, auction):
                price = -(-scaled // bid.weight_ppm)
            else:
                price = scaled // bid.weight_ppm + 1
        awards.append(UnitAward(bid.bidder, max(price, reserve)))
    return awards


def award_first_price_reverse(
    bids: Sequence[Bid], budget: int, seed: bytes, auction: bytes, units: int = 1
) -> list[UnitAward]:
    """The `units` best offers to sell, each paid what it asked."""
    ranked = rank_reverse(bids, budget, seed, auction)[:units]
    return [UnitAward(bid.bidder, bid.price) for bid in ranked]


def award_first_price_forward(
    bids: Sequence[Bid], reserve: int, seed: bytes, auction: bytes, units: int = 1
) -> list[UnitAward]:
    """The `units` best offers to buy, each paying what it offered."""
    ranked = rank_forward(bids, reserve, seed, auction)[:units]
    return [UnitAward(bid.bidder, bid.price) for bid in ranked]


Rule = Callable[[Sequence[Bid], int, bytes, bytes, int], list[UnitAward]]
SECOND_PRICE: dict[str, Rule] = {"forward": award_forward, "reverse": award_reverse}
FIRST_PRICE: dict[str, Rule] = {
    "forward": award_first_price_forward,
    "reverse": award_first_price_reverse,
}


def rank_reverse(bids: Sequence[Bid], budget: int, seed: bytes, auction: bytes) -> list[Bid]:
    """Offers to sell within the budget, the best first."""

    def compare(left: Bid, right: Bid) -> int:
        return left.price * right.weight_ppm - right.price * left.weight_ppm

    return _rank([bid for bid in bids if bid.price <= budget], compare, seed, auction)


def rank_forward(bids: Sequence[Bid], reserve: int, seed: bytes, auction: bytes) -> list[Bid]:
    """Offers to buy of at least the reserve, the best first."""

    def compare(left: Bid, right: Bid) -> int:
        return right.price * right.weight_ppm - left.price * left.weight_ppm

    return _rank([bid for bid in bids if bid.price >= reserve], compare, seed, auction)


def _rank(
    bids: list[Bid], compare: Callable[[Bid, Bid], int], seed: bytes, auction: bytes
) -> list[Bid]:
    def order(left: Bid, right: Bid) -> int:
        difference = compare(left, right)
        if difference:
            return difference
        return -1 if _wins_tie(left, right, seed, auction) else 1

    return sorted(bids, key=cmp_to_key(order))


def _wins_tie(bid: Bid, other: Bid, seed: bytes, auction: bytes) -> bool:
    return compute_draw(seed, auction, bid.bidder) < compute_draw(seed, auction, other.bidder)
