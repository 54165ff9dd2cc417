"""Clears a call auction, which assigns many lots (items) to many bidders at once, at most one lot
to each bidder.

It finds the assignment with the largest total gain (Kuhn 1955; shortest augmenting paths, Jonker
and Volgenant 1987). A bid's gain is how far its price beats the lot's reserve price or budget (its
limit), weighted by the bidder's reputation; see `combinatorial/bids.py`.

Winners pay VCG prices, so that no bidder profits by lying, and none makes a loss. Since each bidder
wants one lot, these are the lowest prices at which every bidder prefers the lot that it gets
(Leonard 1983; Demange, Gale, Sotomayor 1986). With w(a, t) the gain of bidder a for lot t, and t(a)
the lot that it wins, they are the least p with p[t'] >= p[t(a)] + w(a, t') - w(a, t(a)) for
winners, and p[t'] >= w(a, t') for other bidders. They are computed from the assignment's dual
prices as shortest distances, in O(lots^2 * bidders).
"""

from collections.abc import Sequence
from dataclasses import dataclass

from protocols.auction.combinatorial.bids import Direction, compute_gain, compute_multiplier
from protocols.auction.combinatorial.canonical import TIE_BITS, compute_tie
from protocols.auction.combinatorial.vcg import compute_price

_INFINITE_COST = 1 << 200


@dataclass(frozen=True, slots=True)
class LotPrices:
    """One bidder's offer: (lot, price) for each lot that it would take. It wins at most one."""

    bidder: bytes
    weight_ppm: int
    prices: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class AssignedLot:
    """Bidder number `bidder` pays (forward) or is paid (reverse) `price` for `lot`."""

    bidder: int
    lot: int
    price: int


def assign(
    direction: Direction,
    limits: Sequence[int],
    bids: Sequence[LotPrices],
    seed: bytes,
    auction: bytes,
) -> list[AssignedLot]:
    """The assignment with the largest gain and its payments, ordered by lot. Ties are broken by
    pseudo-random values from `seed`. A lot goes to nobody if no bid meets its limit.
    """
    # A value is a gain, above enough low bits for a sum of tie values; -1 marks no valid bid.
    shift = TIE_BITS + (min(len(limits), len(bids)) + 1).bit_length() + 1
    values = [[-1] * len(bids) for _ in limits]
    for bidder, bid in enumerate(bids):
        for lot, price in bid.prices:
            gain = compute_gain(direction, limits[lot], bid.weight_ppm, price)
            if gain >= 0:
                tie = compute_tie(seed, auction, bid.bidder, 1 << lot)
                values[lot][bidder] = (gain << shift) + tie
    winner_of, lot_costs, bidder_costs = _match(values)
    losses = _find_losses(values, winner_of, lot_costs, bidder_costs)
    assigned = []
    for lot, winner in enumerate(winner_of):
        if winner is not None:
            # Round away the low, tie-breaking bits. They differ between two allocations by less
            # than half a unit of gain.
            half_unit = 1 << (shift - 1)
            loss = (losses[lot] + half_unit) >> shift
            factor = compute_multiplier(direction, bids[winner].weight_ppm)
            assigned.append(
                AssignedLot(winner, lot, compute_price(direction, limits[lot], factor, loss))
            )
    return assigned


def _match(values: list[list[int]]) -> tuple[list[int | None], list[int], list[int]]:
    """Solve the assignment problem for `values[lot][bidder]`.

    Returns the winner of each lot, and the dual costs (<= 0) of the lots and of the bidders. A
    lot's cost plus a bidder's cost is at most -value, with equality for a matched pair. An
    unmatched lot or bidder has the cost 0.
    """
    lot_count = len(values)
    bidder_count = len(values[0]) if values else 0
    lot_costs = [0] * lot_count
    bidder_costs = [0] * (bidder_count + 1)
    # each bidder's lot; paths start at the last slot
    lot_of: list[int | None] = [None] * (bidder_count + 1)
    start = bidder_count
    for lot in range(lot_count):
        lot_of[start] = lot
        distances = [_INFINITE_COST] * bidder_count
        previous = [start] * bidder_count
        unvisited = list(range(bidder_count))
        visited = [start]
        unassign_cost = _INFINITE_COST
        unassign_at = start
        current = start
        while True:
            current_lot = lot_of[current]
            if current_lot is None:
                break
            row = values[current_lot]
            base = lot_costs[current_lot]
            if -base < unassign_cost:
                unassign_cost = -base
                unassign_at = current
            delta = unassign_cost
            nearest = -1
            for j in unvisited:
                cost = -row[j] - base - bidder_costs[j]
                if cost < distances[j]:
                    distances[j] = cost
                    previous[j] = current
                if distances[j] < delta:
                    delta = distances[j]
                    nearest = j
            if delta:
                for j in visited:
                    matched_lot = lot_of[j]
                    assert matched_lot is not None
                    lot_costs[matched_lot] += delta
                    bidder_costs[j] -= delta
                for j in unvisited:
                    distances[j] -= delta
                unassign_cost -= delta
            if nearest < 0:  # it is cheapest to leave this lot unassigned
                current = unassign_at
                break
            unvisited.remove(nearest)
            visited.append(nearest)
            current = nearest
        while current != start:
            lot_of[current] = lot_of[previous[current]]
            current = previous[current]
    winner_of: list[int | None] = [None] * lot_count
    for bidder in range(bidder_count):
        matched_lot = lot_of[bidder]
        if matched_lot is not None:
            winner_of[matched_lot] = bidder
    return winner_of, lot_costs, bidder_costs[:bidder_count]


def _find_losses(
    values: list[list[int]],
    winner_of: list[int | None],
    lot_costs: list[int],
    bidder_costs: list[int],
) -> list[int]:
    """The lowest dual price of each lot, which is the gain that its winner costs the others.

    Each lot's price is lowered from the dual price that `_match` found, as far as three limits
    allow: the price stays at least 0, no bidder without a lot comes to want the lot, and no winner
    of another lot comes to prefer it, given that lot's own lowered price.
    """
    winners = {bidder for bidder in winner_of if bidder is not None}
    losers = [bidder for bidder in range(len(bidder_costs)) if bidder not in winners]
    reductions = []
    for row, lot_cost in zip(values, lot_costs, strict=True):
        reductions.append(
            min([-lot_cost, *(-row[bidder] - lot_cost - bidder_costs[bidder] for bidder in losers)])
        )
    open_lots = set(range(len(values)))
    while open_lots:
        lot = min(open_lots, key=lambda index: (reductions[index], index))
        open_lots.remove(lot)
        bidder = winner_of[lot]
        if bidder is None:
            continue
        for other in open_lots:
            reduction = (
                reductions[lot] - values[other][bidder] - lot_costs[other] - bidder_costs[bidder]
            )
            reductions[other] = min(reductions[other], reduction)
    return [
        -lot_cost - reduction for lot_cost, reduction in zip(lot_costs, reductions, strict=True)
    ]
