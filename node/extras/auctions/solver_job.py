"""Finds the best set of winning bids that it can for a combinatorial auction.

This code runs in the solver's worker process. It starts with a greedy solution, and improves that
with the CP-SAT solver if OR-Tools is installed. Then it runs Econode's own branch and bound, with a
far higher work limit than the committee uses when it closes an auction. The result comes with a
proof of how far it can be from the optimum; that proof never relies on CP-SAT.
"""

import msgspec

from crdt.facts.auctions import AuctionBid, AuctionTerms
from crdt.facts.solutions import ChosenBundle, SolutionProof
from identity import schema
from node.extras.auctions import cp_sat
from protocols.auction.combinatorial import greedy
from protocols.auction.combinatorial.bids import list_bits
from protocols.auction.combinatorial.simplex import WorkBudget
from protocols.auction.combinatorial.vcg import Clearing
from protocols.auction.several_lots import make_proof, pose

JOB_BYTES_MAX = 8 * 1024 * 1024
FOUND_BYTES_MAX = 512 * 1024


class SolverJob(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The input of a search for the winning bids of a combinatorial auction.

    `work_max` is in cells of the simplex tableau; `use_cp_sat` uses CP-SAT if installed.
    """

    auction: bytes
    seed: bytes
    terms: AuctionTerms
    bids: tuple[AuctionBid, ...]
    work_max: int
    use_cp_sat: bool = True


class SolverResult(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The result of a search for the winning bids of a combinatorial auction: the winners, a proven
    bound on their distance from the optimum, and whether the CP-SAT solver was used."""

    winners: tuple[ChosenBundle, ...]
    gap_ppm: int
    proof: SolutionProof | None
    asked_cp_sat: bool


def solve(data: bytes) -> bytes:
    """The worker's entry point: run an encoded `SolverJob`, and return the encoded
    `SolverResult`."""
    return schema.encode(run(schema.decode(data, SolverJob, size_max=JOB_BYTES_MAX)))


def run(job: SolverJob) -> SolverResult:
    """Search for the best winners until the job's work limit is reached."""
    problem = pose(job.terms, job.bids)
    clearing = Clearing(problem, job.seed, job.auction, WorkBudget(job.work_max))
    values = clearing.search.values
    everything = (1 << len(values)) - 1
    start = greedy.fill(problem, clearing.search.order, everything)
    asks = job.use_cp_sat and cp_sat.is_installed()
    if asks:
        start = list(cp_sat.propose(problem, values, start))
    solution = clearing.solve(start)
    winners = tuple(
        ChosenBundle(
            problem.offers[problem.entries[j].offer].bidder,
            bytes(list_bits(problem.entries[j].lots)),
        )
        for j in solution.winners
    )
    proof = solution.certificate
    if clearing.bound_by(proof) > solution.value:
        proof = min(proof, clearing.certify(WorkBudget(job.work_max)), key=clearing.bound_by)
    return SolverResult(winners, solution.gap_ppm, make_proof(proof), asks)
