"""Finds an auction's winners and payments by brute force, to check the real mechanisms.

Prices are found by bisection, and bundles by trying all sets of lots.

Written from docs/spec/protocol-market.md, without the program's mechanisms, so that mistakes in
those are found. Only for small instances.

A lot is one item, and a bundle a set of lots with one price. A `forward` auction sells lots, and a
`reverse` one buys them; a lot's limit is its reserve price.
"""

import hashlib
from collections.abc import Mapping
from dataclasses import dataclass
from fractions import Fraction

from crdt.facts.auctions import AuctionBid, AuctionTerms
from devnet.sim.market.referee.fold import MILLION, digest_of

Award = tuple[bytes, bytes, int]
"""One award: the winner, the indexes of its lots as bytes, and its price."""


@dataclass(frozen=True)
class Sealed:
    """The inputs of a sealed-bid auction: its terms, the revealed bids and their bidders' weights.
    `seed` and `auction` break ties.
    """

    terms: AuctionTerms
    bids: Mapping[bytes, tuple[tuple[bytes, int], ...]]
    """(lots, price) of each bidder's bundles."""
    weights: Mapping[bytes, int]
    seed: bytes
    auction: bytes


def make_sealed(
    terms: AuctionTerms, bids: tuple[AuctionBid, ...], seed: bytes, auction: bytes
) -> Sealed:
    return Sealed(
        terms,
        {bid.bidder: tuple((each.lots, each.price) for each in bid.bundles) for bid in bids},
        {bid.bidder: bid.weight_ppm for bid in bids},
        seed,
        auction,
    )


def find_awards(sealed: Sealed) -> list[Award]:
    """Compute the auction's awards, sorted by winner."""
    if sealed.terms.kind in ("combinatorial", "call"):
        return sorted(_find_bundles(sealed))
    return sorted(_find_single(sealed))


# --- one lot -------------------------------------------------------------------------------------


def _find_single(sealed: Sealed) -> list[Award]:
    terms = sealed.terms
    bids = {bidder: bundles[0][1] for bidder, bundles in sealed.bids.items()}
    winners = _rank(sealed, bids)[: terms.units]
    if terms.kind == "first_price":
        return [(winner, b"\x00", bids[winner]) for winner in winners]
    return [(winner, b"\x00", _find_price(sealed, bids, winner)) for winner in winners]


def _find_price(sealed: Sealed, bids: Mapping[bytes, int], winner: bytes) -> int:
    """The worst bid with which `winner` would still win, found by bisection. That is its price in a
    second-price auction.
    """
    terms = sealed.terms
    limit = sealed.terms.lots[0].limit

    def wins(price: int) -> bool:
        return winner in _rank(sealed, {**bids, winner: price})[: terms.units]

    good = bids[winner]
    bad = limit - 1 if terms.direction == "forward" else limit + 1
    while abs(good - bad) > 1:
        middle = (good + bad) // 2
        if wins(middle):
            good = middle
        else:
            bad = middle
    return good


def _rank(sealed: Sealed, bids: Mapping[bytes, int]) -> list[bytes]:
    """The bidders, best first, without those whose bids are beyond the limit."""
    limit = sealed.terms.lots[0].limit
    is_forward = sealed.terms.direction == "forward"
    counted = [
        bidder
        for bidder, price in bids.items()
        if (price >= limit if is_forward else price <= limit)
    ]

    def key(bidder: bytes) -> tuple[Fraction, bytes]:
        weight = sealed.weights[bidder]
        score = Fraction(-bids[bidder] * weight) if is_forward else Fraction(bids[bidder], weight)
        return score, digest_of(sealed.seed, sealed.auction, bidder)

    return sorted(counted, key=key)


# --- several lots --------------------------------------------------------------------------------

Choice = tuple[int, int, tuple[tuple[bytes, bytes], ...]]
"""An allocation: its total gain, the sum of its tie-breakers, and the winners with their lots."""


def find_best(sealed: Sealed, without: bytes | None = None) -> Choice:
    """The best allocation, leaving out the bidder `without`. It adds one bidder at a time, and
    keeps the best allocation for each set of lots."""
    best: dict[int, Choice] = {0: (0, 0, ())}
    for bidder, bundles in sealed.bids.items():
        if bidder == without:
            continue
        grown = dict(best)
        for lots, price in bundles:
            gain = compute_gain(sealed, bidder, lots, price)
            if gain < 0:
                continue
            mask = sum(1 << lot for lot in lots)
            tie = _compute_tie(sealed, bidder, mask)
            for taken, (value, ties, winners) in best.items():
                if not taken & mask:
                    made = (value + gain, ties + tie, (*winners, (bidder, lots)))
                    other = grown.get(taken | mask)
                    if other is None or made[:2] > other[:2]:
                        grown[taken | mask] = made
        best = grown
    return max(best.values(), key=lambda choice: choice[:2])


def compute_gain(sealed: Sealed, bidder: bytes, lots: bytes, price: int) -> int:
    limit = sum(sealed.terms.lots[lot].limit for lot in lots)
    if sealed.terms.direction == "forward":
        return sealed.weights[bidder] * (price - limit)
    return MILLION * limit - _multiply(sealed, bidder) * price


def _multiply(sealed: Sealed, bidder: bytes) -> int:
    return MILLION * MILLION // sealed.weights[bidder]


def _compute_tie(sealed: Sealed, bidder: bytes, mask: int) -> int:
    content = sealed.seed + sealed.auction + bidder + mask.to_bytes(8, "big")
    return 1 + int.from_bytes(hashlib.sha256(content).digest()[-4:], "big") % (1 << 20)


def _find_bundles(sealed: Sealed) -> list[Award]:
    total, _, winners = find_best(sealed)
    awards = []
    for bidder, lots in winners:
        price = next(price for each, price in sealed.bids[bidder] if each == lots)
        if sealed.terms.pricing == "vcg":
            gain = compute_gain(sealed, bidder, lots, price)
            price = _charge(sealed, bidder, lots, find_best(sealed, bidder)[0] - (total - gain))
        awards.append((bidder, lots, price))
    return awards


def _charge(sealed: Sealed, bidder: bytes, lots: bytes, harm: int) -> int:
    """The VCG price of a winner whose presence lowers the other bidders' total gain by `harm`."""
    limit = sum(sealed.terms.lots[lot].limit for lot in lots)
    if sealed.terms.direction == "forward":
        return limit + -(-harm // sealed.weights[bidder])
    return (MILLION * limit - harm) // _multiply(sealed, bidder)
