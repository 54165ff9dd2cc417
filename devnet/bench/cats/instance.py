"""A benchmark instance of a combinatorial auction, and its conversion to the solver's problem.

Each bidder names bundles of goods, and can win at most one of them.
"""

import hashlib
import random
from dataclasses import dataclass, field

from protocols.auction.combinatorial.bids import Direction, WinnerProblem, XorBid, make_problem
from protocols.genesis import PPM

PRICE_SCALE = 1_000
"""Credits for one unit of money in the published descriptions of the families of instances."""
WEIGHT_PPM_MIN = 950_000


@dataclass(slots=True)
class Instance:
    """`bidders` lists the bundles of each bidder: the goods (bit mask) and the price in credits."""

    family: str
    seed: int
    goods: int
    bids_wanted: int
    bidders: list[list[tuple[int, int]]] = field(default_factory=list)
    count: int = 0

    @property
    def complete(self) -> bool:
        return self.count >= self.bids_wanted

    def add(self, bundles: dict[int, float]) -> bool:
        """Add a bidder whose `bundles` map goods (a bit mask) to values; return whether it was
        added.

        Dominated bundles are dropped, and so are those beyond `bids_wanted`. A bundle is dominated
        by another that needs no further goods and offers at least as much. A bidder with only one
        bundle is also compared with other such bidders.
        """
        kept: list[tuple[int, int]] = []
        priced = sorted((-round(value * PRICE_SCALE), goods) for goods, value in bundles.items())
        for negative, goods in priced:
            if -negative > 0 and not any(other & goods == other for other, _ in kept):
                kept.append((goods, -negative))
        if len(kept) == 1 and self._is_dominated(*kept[0]):
            return False
        kept = kept[: self.bids_wanted - self.count]
        if not kept:
            return False
        self.bidders.append(kept)
        self.count += len(kept)
        return True

    def _is_dominated(self, goods: int, price: int) -> bool:
        return any(
            len(bundles) == 1 and bundles[0][0] & goods == bundles[0][0] and bundles[0][1] >= price
            for bundles in self.bidders
        )

    def make_problem(self, direction: Direction = "forward") -> WinnerProblem:
        """Convert to the solver's problem, with a random reputation weight for each bidder.

        In a reverse auction (one that buys), the price limit of each good is twice a good's average
        cost, so that nearly all goods can be bought.
        """
        rng = random.Random(f"weights {self.family} {self.seed}")
        offers = [
            XorBid(
                hashlib.sha256(f"bidder {index}".encode()).digest(),
                rng.randrange(WEIGHT_PPM_MIN, PPM + 1),
                tuple(bundles),
            )
            for index, bundles in enumerate(self.bidders)
        ]
        limits = [0] * self.goods
        if direction == "reverse":
            prices = sum(price for bundles in self.bidders for _, price in bundles)
            sizes = sum(goods.bit_count() for bundles in self.bidders for goods, _ in bundles)
            limits = [2 * prices // max(sizes, 1)] * self.goods
        return make_problem(direction, limits, offers)


def to_mask(goods: set[int] | frozenset[int] | list[int]) -> int:
    mask = 0
    for good in goods:
        mask |= 1 << good
    return mask
