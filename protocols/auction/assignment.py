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


@dataclass(frozen=True, slots=True)
class LotPrices:
    """One bidder's offer: (lot, price) for each lot that it would take. It wins at most one."""

    bidder: bytes
    weight_ppm: int
    prices: tuple[tuple[int, int], ...]


@dataclass(frozen=True, slots=True)
class Assigned:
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
) -> list[Assigned]:
    """The assignment with the largest gain and its payments, ordered by lot. Ties are broken by
    pseudo-random values from `seed`. A lot goes to nobody if no bid meets its limit.
    """
    shift = TIE_BITS + (min(len(limits), len(bids)) + 1).bit_length() + 1
    values = [[-1] * len(bids) for _ in limits]
    for a, bid in enumerate(bids):
        for lot, price in bid.prices:
            gain = compute_gain(direction, limits[lot], bid.weight_ppm, price)
            if gain >= 0:
                tie = compute_tie(seed, auction, bid.bidder, 1 << lot)
                values[lot][a] = (gain << shift) + tie
    winner_of, lot_costs, bidder_costs = _match(values)
    losses = _find_losses(values, winner_of, lot_costs, bidder_costs)
    found = []
    for lot, winner in enumerate(winner_of):
        if winner is not None:
            # Round away the low, tie-breaking bits. They differ between two allocations by less
            # than half a unit of gain.
            loss = losses[lot] + (1 << shift - 1) >> shift
            factor = compute_multiplier(direction, bids[winner].weight_ppm)
            found.append(Assigned(winner, lot, compute_price(direction, limits[lot], factor, loss)))
    return found


def _match(values: list[list[int]]) -> tuple[list[int | None], list[int], list[int]]:
    """Solve the assignment problem for `values[lot][bidder]`.

    Returns the winner of each lot, and the dual costs (<= 0) of the lots and of the bidders. A
    lot's cost plus a bidder's cost is at most -value, with equality for a matched pair. An
    unmatched lot or bidder has the cost 0.
    """
    lots = len(values)
    bidders = len(values[0]) if values else 0
    u = [0] * lots
    v = [0] * (bidders + 1)
    # each bidder's lot; paths start at the last slot
    holder: list[int | None] = [None] * (bidders + 1)
    start = bidders
    for lot in range(lots):
        holder[start] = lot
        best = [1 << 200] * bidders
        way = [start] * bidders
        free = list(range(bidders))
        path = [start]
        leave_cost = 1 << 200
        leave_at = start
        at = start
        while True:
            here = holder[at]
            if here is None:
                break
            row = values[here]
            base = u[here]
            if -base < leave_cost:
                leave_cost = -base
                leave_at = at
            delta = leave_cost
            nearest = -1
            for j in free:
                cost = -row[j] - base - v[j]
                if cost < best[j]:
                    best[j] = cost
                    way[j] = at
                if best[j] < delta:
                    delta = best[j]
                    nearest = j
            if delta:
                for j in path:
                    held = holder[j]
                    assert held is not None
                    u[held] += delta
                    v[j] -= delta
                for j in free:
                    best[j] -= delta
                leave_cost -= delta
            if nearest < 0:  # it is cheapest to leave this lot unassigned
                at = leave_at
                break
            free.remove(nearest)
            path.append(nearest)
            at = nearest
        while at != start:
            holder[at] = holder[way[at]]
            at = way[at]
    winner_of: list[int | None] = [None] * lots
    for a in range(bidders):
        held = holder[a]
        if held is not None:
            winner_of[held] = a
    return winner_of, u, v[:bidders]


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
    winners = {a for a in winner_of if a is not None}
    losers = [a for a in range(len(bidder_costs)) if a not in winners]
    falls = []
    for row, u in zip(values, lot_costs, strict=True):
        falls.append(min([-u, *(-row[a] - u - bidder_costs[a] for a in losers)]))
    open_lots = set(range(len(values)))
    while open_lots:
        lot = min(open_lots, key=lambda t: (falls[t], t))
        open_lots.remove(lot)
        a = winner_of[lot]
        if a is None:
            continue
        for other in open_lots:
            fall = falls[lot] - values[other][a] - lot_costs[other] - bidder_costs[a]
            falls[other] = min(falls[other], fall)
    return [-u - fall for u, fall in zip(lot_costs, falls, strict=True)]
