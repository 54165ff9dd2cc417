"""Certificates that prove how close an allocation of a combinatorial auction is to the best one,
without trust in whoever found it.

An entry is one bid for a bundle of lots, and its gain is its value to the auction. A clique is a
set of entries of which at most one can win, such as all entries for one lot or of one bidder. A
certificate puts an integer price >= 0 on some lots and cliques. By weak duality, no allocation is
worth more than the sum of all prices, plus, for each entry, max(0, gain - the prices of its lots
and cliques).

Prices are fixed-point numbers, and the bound is rounded down. Checking a certificate takes only a
few sums; finding one is the solver's work.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from protocols.auction.combinatorial.bids import WinnerProblem
from protocols.auction.combinatorial.cliques import is_clique
from protocols.auction.combinatorial.simplex import Tableau

PPM = 1_000_000
FRACTION_BITS = 12
"""The fractional bits of a price. Rounding errors total below 1 for up to a few thousand prices."""


@dataclass(frozen=True, slots=True)
class OptimalityCertificate:
    """`lots`: (lot, price). `cliques`: (entries ascending, price). Prices are in gains times
    2^FRACTION_BITS."""

    lots: tuple[tuple[int, int], ...] = ()
    cliques: tuple[tuple[tuple[int, ...], int], ...] = ()


def compute_bound(problem: WinnerProblem, certificate: OptimalityCertificate) -> int | None:
    """The proven upper bound on any allocation's gain; None for an invalid certificate.

    The work is linear in the certificate's size and the problem's.
    """
    residuals = [entry.gain << FRACTION_BITS for entry in problem.entries]
    total = 0
    for lot, price in certificate.lots:
        if not 0 <= lot < len(problem.limits) or price < 0:
            return None
        total += price
        for j, entry in enumerate(problem.entries):
            if entry.lots >> lot & 1:
                residuals[j] -= price
    for members, price in certificate.cliques:
        is_in_range = all(0 <= j < len(residuals) for j in members)
        if price < 0 or not is_in_range or not is_clique(problem.conflicts, members):
            return None
        total += price
        for j in set(members):
            residuals[j] -= price
    total += sum(residual for residual in residuals if residual > 0)
    return total >> FRACTION_BITS


def make_certificate(
    problem: WinnerProblem, tableau: Tableau | None, shift: int
) -> OptimalityCertificate:
    """Turn the tableau's dual prices into a certificate. Without a tableau (the work ran out), each
    bidder's entries are priced at that bidder's highest gain.

    The tableau's values have `shift` low bits for breaking ties. Prices are rounded up, so that
    they still cover each entry's gain.
    """
    if tableau is None:
        return OptimalityCertificate(cliques=_price_bidders(problem))
    lots = []
    cliques = []
    lot_of: Mapping[int, int] = {mask: lot for lot, mask in enumerate(problem.holders) if mask}
    for mask, cost in tableau.list_prices():
        price_unit = tableau.scale << (shift - FRACTION_BITS)
        price = -(-cost // price_unit)
        if not price:
            continue
        if mask in lot_of:
            lots.append((lot_of[mask], price))
        else:
            members = tuple(j for j in range(len(problem.entries)) if mask >> j & 1)
            cliques.append((members, price))
    return OptimalityCertificate(tuple(sorted(lots)), tuple(sorted(cliques)))


def _price_bidders(problem: WinnerProblem) -> tuple[tuple[tuple[int, ...], int], ...]:
    rows = []
    for mask in problem.groups:
        members = tuple(j for j in range(len(problem.entries)) if mask >> j & 1)
        if members:
            rows.append((members, max(problem.entries[j].gain for j in members) << FRACTION_BITS))
    return tuple(rows)


def compute_gap_ppm(value: int, bound: int) -> int:
    """How far from the best an allocation may be: 0 when it is proven to be the best."""
    return (bound - value) * PPM // bound if bound > value else 0


def order_key(
    problem: WinnerProblem, ties: Sequence[int], winners: Sequence[int]
) -> tuple[int, int, tuple[int, ...]]:
    """A sort key that is greater for the better allocation. It compares total gain, then the sum of
    tie values, and then prefers lower entry indexes.
    """
    return (
        problem.sum_gains(winners),
        sum(ties[j] for j in winners),
        tuple(-j for j in winners),
    )
