"""Clears a combinatorial auction: finds its winners and VCG payments, and bounds the distance from
the optimum.

Payments follow VCG (Vickrey 1961, Clarke 1971, Groves 1973), applied to the reputation-weighted
gains of `bids.py`. Let W be the gain of the chosen allocation, g(i) bidder i's part of it, and
W(-i) the best gain without i. The others lose X = W(-i) - (W - g(i)) through i's presence. With
`limit` the reserve price or budget of its bundle, a buying bidder (forward) pays limit + ceil(X /
weight), and a selling bidder (reverse) is paid floor((PPM * limit - X) / multiplier).

As long as W and W(-i) are optimal, no bidder profits by lying, and none makes a loss. Rounding to
whole credits preserves this: each bundle has a price that i cannot influence, i gets a bundle for
which its exact gain beyond X is largest, and rounding keeps that order. If the work budget is too
small to prove W(-i), the winner is charged only the loss that is proven, and its payment is marked
`approximate`.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from protocols.auction.combinatorial import canonical, certificate
from protocols.auction.combinatorial.bids import Direction, WinnerProblem, sum_limits
from protocols.auction.combinatorial.branch_and_bound import WinnerSearch
from protocols.auction.combinatorial.certificate import OptimalityCertificate
from protocols.auction.combinatorial.simplex import WorkBudget, WorkExhausted
from protocols.genesis import PPM

Pricing = Literal["vcg", "pay_as_bid"]
CERTIFICATE_ROUNDS = 20


@dataclass(frozen=True, slots=True)
class VcgPayment:
    """The bidder of the winning bid `entry` pays (forward) or is paid (reverse) `price`.
    `approximate` is set if the work budget ran out before the exact VCG price was proven.
    """

    entry: int
    price: int
    approximate: bool = False


@dataclass(frozen=True, slots=True)
class Solution:
    """The winning entries, ascending; their total gain; an upper bound on any allocation's gain;
    and a certificate of a bound.
    """

    winners: tuple[int, ...]
    value: int
    bound: int
    certificate: OptimalityCertificate

    @property
    def gap_ppm(self) -> int:
        return certificate.compute_gap_ppm(self.value, self.bound)


class Clearing:
    """One auction's offers with its seed, to be solved and priced within `work`."""

    def __init__(
        self, problem: WinnerProblem, seed: bytes, auction: bytes, work: WorkBudget
    ) -> None:
        self.problem = problem
        self.ties = canonical.compute_ties(problem, seed, auction)
        self.shift = canonical.compute_shift(problem)
        self.search = WinnerSearch(problem, canonical.perturb(problem, self.ties), work)
        self._all_entries = (1 << len(problem.entries)) - 1

    def solve(self, start: Sequence[int] = ()) -> Solution:
        """Find the best allocation; among equals, the one with the largest sum of tie values.
        `start` is a known allocation to improve on.
        """
        best = self.search.solve(self._all_entries, start, 0)
        proof = certificate.make_certificate(self.problem, self.search.root, self.shift)
        value = self.problem.sum_gains(best.winners)
        bound = min(best.bound >> self.shift, self.bound_by(proof))
        return Solution(best.winners, value, max(bound, value), proof)

    def certify(self, work: WorkBudget) -> OptimalityCertificate:
        """The tightest certificate that `work` allows. It adds cuts, so it can prove a tighter
        bound than the certificate from `solve`.
        """
        self.search.set_work(work)
        try:
            self.search.tighten(CERTIFICATE_ROUNDS)
        except WorkExhausted:
            return OptimalityCertificate()  # the tableau may have stopped halfway through a step
        return certificate.make_certificate(self.problem, self.search.root, self.shift)

    def bound_by(self, proof: OptimalityCertificate) -> int:
        """The upper bound that this certificate proves; the sum of all gains for a bad one."""
        bound = certificate.compute_bound(self.problem, proof)
        if bound is None:
            return sum(entry.gain for entry in self.problem.entries)
        return bound

    def price(
        self, winners: Sequence[int], pricing: Pricing, work: WorkBudget
    ) -> tuple[VcgPayment, ...]:
        """What the winners pay or are paid, within `work` for all of them."""
        self.search.set_work(work)
        if pricing == "pay_as_bid":
            return tuple(VcgPayment(j, self.problem.entries[j].price) for j in winners)
        return tuple(self._price_one(winners, j) for j in winners)

    def _price_one(self, winners: Sequence[int], j: int) -> VcgPayment:
        entry = self.problem.entries[j]
        others = [k for k in winners if k != j]
        allowed = self._all_entries & ~self.problem.groups[entry.offer]
        best = self.search.solve(allowed, others, self.shift)
        gain_without = self.problem.sum_gains(best.winners)
        proven = best.bound >> self.shift <= gain_without
        # Cap the loss at the winner's own gain. It can exceed that only if `winners` is not
        # optimal.
        loss = min(max(gain_without - self.problem.sum_gains(others), 0), entry.gain)
        limit = sum_limits(self.problem.limits, entry.lots)
        factor = self.problem.get_multiplier(entry.offer)
        price = compute_price(self.problem.direction, limit, factor, loss)
        return VcgPayment(j, price, approximate=not proven)


def compute_price(direction: Direction, limit: int, factor: int, loss: int) -> int:
    """The VCG price of a bundle with this `limit`, whose winner costs the other bidders a gain of
    `loss`. `factor` is the gain that one of the winner's credits is worth.
    """
    if direction == "forward":
        return limit - (-loss // factor)
    return (PPM * limit - loss) // factor
