"""States a combinatorial auction as an optimisation problem: the bids for bundles of lots (items),
their gains, and which bids exclude each other.

A bidder wins at most one of its bundles (XOR), and a lot goes to at most one winner. The allocation
maximises the sum of the winners' *gains*. That makes it an affine maximiser (Roberts 1979), so
there are payments under which no bidder profits by lying. A lot's limit is its reserve price or
budget, and a bundle's limit is the sum over its lots. A bidder's weight reflects its reputation.

In a forward auction (bidders buy), gain = weight * (price - limit). Nothing is sold below its
limit, and the weight applies only to the amount bid above it.

In a reverse auction (bidders sell), gain = PPM * limit - multiplier * price, where multiplier = PPM
* PPM // weight. The limits act like the offers of a phantom bidder with full weight: no lot costs
more than its limit, and a lot that nobody offers for less is not bought.

A bid that misses its limit has a negative gain, and is left out.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from protocols.genesis import PPM

Direction = Literal["forward", "reverse"]


@dataclass(frozen=True, slots=True)
class XorBid:
    """One bidder's whole bid: (bit mask of lots, price in credits) for each bundle.

    `weight_ppm` is 1 to PPM.
    """

    bidder: bytes
    weight_ppm: int
    bundles: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class BundleEntry:
    """One bundle that may win. `offer` is the index of its offer; `gain` is weighted, and >= 0."""

    offer: int
    bundle: int
    lots: int
    price: int
    gain: int


@dataclass(frozen=True, slots=True)
class WinnerProblem:
    """An auction's offers, their bundles that can win (`entries`), and the conflicts among those.

    `conflicts[j]` is the bit mask of the other entries that cannot win together with entry j.
    """

    direction: Direction
    limits: tuple[int, ...]
    offers: tuple[XorBid, ...]
    entries: tuple[BundleEntry, ...]
    conflicts: tuple[int, ...]
    groups: tuple[int, ...]
    """Entries of each offer, as bit masks."""
    holders: tuple[int, ...]
    """Entries that want each lot, as bit masks."""

    def get_multiplier(self, offer: int) -> int:
        """The factor by which this bidder's credits count in a gain."""
        return compute_multiplier(self.direction, self.offers[offer].weight_ppm)

    def sum_gains(self, winners: Sequence[int]) -> int:
        return sum(self.entries[j].gain for j in winners)

    def is_feasible(self, winners: Sequence[int]) -> bool:
        """Whether `winners` are distinct, ascending entry indexes that can all win together."""
        taken = 0
        for index, j in enumerate(winners):
            if not 0 <= j < len(self.entries) or (index > 0 and winners[index - 1] >= j):
                return False
            if self.conflicts[j] & taken:
                return False
            taken |= 1 << j
        return True


def compute_multiplier(direction: Direction, weight_ppm: int) -> int:
    return weight_ppm if direction == "forward" else PPM * PPM // weight_ppm


def compute_gain(direction: Direction, limit: int, weight_ppm: int, price: int) -> int:
    """The gain of a bid of `price` for lots whose limits sum to `limit`. If negative, it cannot
    win.
    """
    factor = compute_multiplier(direction, weight_ppm)
    if direction == "forward":
        return factor * (price - limit)
    return PPM * limit - factor * price


def sum_limits(limits: Sequence[int], lots: int) -> int:
    """The limits of the lots in a bit mask, added up."""
    return sum(limits[lot] for lot in list_bits(lots))


def list_bits(mask: int) -> list[int]:
    """The indexes of the set bits in `mask`, ascending."""
    indexes = []
    while mask:
        lowest_bit = mask & -mask
        indexes.append(lowest_bit.bit_length() - 1)
        mask ^= lowest_bit
    return indexes


def make_problem(
    direction: Direction, limits: Sequence[int], offers: Sequence[XorBid]
) -> WinnerProblem:
    """Build the problem. Offers keep their order, so sort them by bidder for repeatable results."""
    entries: list[BundleEntry] = []
    for index, offer in enumerate(offers):
        for number, (lots, price) in enumerate(offer.bundles):
            gain = compute_gain(direction, sum_limits(limits, lots), offer.weight_ppm, price)
            if lots and gain >= 0:
                entries.append(BundleEntry(index, number, lots, price, gain))
    groups = [0] * len(offers)
    holders = [0] * len(limits)
    for j, entry in enumerate(entries):
        groups[entry.offer] |= 1 << j
        for lot in list_bits(entry.lots):
            holders[lot] |= 1 << j
    conflicts = []
    for j, entry in enumerate(entries):
        mask = groups[entry.offer]
        for lot in list_bits(entry.lots):
            mask |= holders[lot]
        conflicts.append(mask & ~(1 << j))
    return WinnerProblem(
        direction,
        tuple(limits),
        tuple(offers),
        tuple(entries),
        tuple(conflicts),
        tuple(groups),
        tuple(holders),
    )
