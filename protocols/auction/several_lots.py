"""Outcomes of auctions with several lots: bundles (`combinatorial`) or one lot each (`call`).

Both follow from the bids and the seed. If the members' bounded search does not prove an optimum, a
combinatorial outcome also depends on the winners that somebody submitted: `resolve` takes the
better ones. Anybody can recompute the outcome from the recorded result.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from crdt.facts.auctions import AuctionAward, AuctionBid, AuctionTerms
from crdt.facts.solutions import (
    PROOF_CLIQUES_MAX,
    ChosenBundle,
    CliquePrice,
    LotPrice,
    SolutionProof,
)
from identity.schema import U63_MAX
from protocols.auction.assignment import LotPrices, assign
from protocols.auction.combinatorial.bids import WinnerProblem, XorBid, list_bits, make_problem
from protocols.auction.combinatorial.canonical import compute_ties
from protocols.auction.combinatorial.certificate import (
    OptimalityCertificate,
    compute_bound,
    compute_gap_ppm,
    order_key,
)
from protocols.auction.combinatorial.simplex import WorkBudget
from protocols.auction.combinatorial.vcg import Clearing

Chosen = Sequence[ChosenBundle]
"""The winners, each with the bundle that it wins."""


def assign_lots(
    terms: AuctionTerms, bids: Sequence[AuctionBid], seed: bytes, auction: bytes
) -> tuple[AuctionAward, ...]:
    """The awards of a call auction, in which each bidder wins at most one lot; ordered by lot."""
    offers = [
        LotPrices(
            bid.bidder,
            bid.weight_ppm,
            tuple((bundle.lots[0], bundle.price) for bundle in bid.bundles),
        )
        for bid in bids
    ]
    limits = [lot.limit for lot in terms.lots]
    return tuple(
        AuctionAward(bids[each.bidder].bidder, bytes([each.lot]), each.price)
        for each in assign(terms.direction, limits, offers, seed, auction)
    )


def pose(terms: AuctionTerms, bids: Sequence[AuctionBid]) -> WinnerProblem:
    """Convert the bids of a combinatorial auction into the solver's optimisation problem."""
    offers = [
        XorBid(
            bid.bidder,
            bid.weight_ppm,
            tuple((sum(1 << lot for lot in bundle.lots), bundle.price) for bundle in bid.bundles),
        )
        for bid in bids
    ]
    return make_problem(terms.direction, [lot.limit for lot in terms.lots], offers)


def find_winners(problem: WinnerProblem, chosen: Chosen) -> tuple[int, ...] | None:
    """The indexes in `problem.entries` of the chosen bundles; None unless they can all win."""
    indexes = {
        (problem.offers[entry.offer].bidder, bytes(list_bits(entry.lots))): j
        for j, entry in enumerate(problem.entries)
    }
    winners = [indexes.get((bundle.bidder, bundle.lots)) for bundle in chosen]
    known = sorted(j for j in winners if j is not None)
    if len(known) < len(winners) or not problem.is_feasible(known):
        return None
    return tuple(known)


@dataclass(frozen=True, slots=True)
class ProposedSolution:
    """A proposed solution: its winners, and optionally a proof of how near to the best they are."""

    winners: Chosen
    proof: SolutionProof | None = None


@dataclass(frozen=True, slots=True)
class SolutionVerdict:
    """How a candidate compares with the best so far: better winners, or a tighter bound."""

    better: bool
    nearer: bool


def judge(
    terms: AuctionTerms,
    bids: Sequence[AuctionBid],
    place: tuple[bytes, bytes],
    candidate: ProposedSolution,
    standing: ProposedSolution,
) -> SolutionVerdict | None:
    """Compare a submitted `candidate` with the best solution so far, `standing`.

    Winners are compared by total gain, then by tie values, then by their indexes. Returns None if
    the candidate's winners cannot all win. `place` is the seed and the auction's id.
    """
    problem = pose(terms, bids)
    winners = find_winners(problem, candidate.winners)
    former = find_winners(problem, standing.winners)
    if winners is None:
        return None
    ties = compute_ties(problem, *place)
    better = former is None or order_key(problem, ties, winners) > order_key(problem, ties, former)
    bound = _compute_proven_bound(problem, candidate.proof)
    former_bound = _compute_proven_bound(problem, standing.proof)
    is_tighter = bound is not None and (former_bound is None or bound < former_bound)
    return SolutionVerdict(better, is_tighter)


def resolve(
    terms: AuctionTerms,
    bids: Sequence[AuctionBid],
    place: tuple[bytes, bytes],
    work_max: int,
    submitted: ProposedSolution | None = None,
) -> tuple[tuple[AuctionAward, ...], int]:
    """The awards of a combinatorial auction, and their greatest possible distance from the best
    allocation, in ppm (0 if they are proven best).

    `work_max` limits the search for the winners, and separately the search for their payments; it
    is counted in simplex tableau cells. If the search proves no optimum, the `submitted` winners
    are used if they are better, and the submitted proof may tighten the bound. `place` is the seed
    and the auction's id.
    """
    problem = pose(terms, bids)
    clearing = Clearing(problem, *place, WorkBudget(work_max))
    solution = clearing.solve()
    winners = solution.winners
    bound = solution.bound
    if solution.gap_ppm and submitted is not None:
        submitted_winners = find_winners(problem, submitted.winners)
        ties = clearing.ties
        own_key = order_key(problem, ties, winners)
        if submitted_winners and order_key(problem, ties, submitted_winners) > own_key:
            winners = submitted_winners
        proven_bound = _compute_proven_bound(problem, submitted.proof)
        bound = bound if proven_bound is None else min(bound, proven_bound)
    payments = clearing.price(winners, terms.pricing, WorkBudget(work_max))
    awards = []
    for payment in payments:
        entry = problem.entries[payment.entry]
        bidder = problem.offers[entry.offer].bidder
        lots = bytes(list_bits(entry.lots))
        awards.append(AuctionAward(bidder, lots, payment.price, payment.approximate))
    return tuple(awards), compute_gap_ppm(problem.sum_gains(winners), bound)


def _compute_proven_bound(problem: WinnerProblem, proof: SolutionProof | None) -> int | None:
    if proof is None:
        return None
    lots = tuple((priced.lot, priced.price) for priced in proof.lots)
    cliques = tuple((priced.entries, priced.price) for priced in proof.cliques)
    return compute_bound(problem, OptimalityCertificate(lots, cliques))


def make_proof(certificate: OptimalityCertificate) -> SolutionProof | None:
    """The certificate in its wire format; None if it exceeds that format's limits."""
    fits = len(certificate.cliques) <= PROOF_CLIQUES_MAX and all(
        price <= U63_MAX for _, price in (*certificate.lots, *certificate.cliques)
    )
    if not fits:
        return None
    return SolutionProof(
        tuple(LotPrice(*pair) for pair in certificate.lots),
        tuple(CliquePrice(*pair) for pair in certificate.cliques),
    )
