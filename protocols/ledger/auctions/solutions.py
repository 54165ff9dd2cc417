"""The phase of a combinatorial auction in which accounts may submit better winners than the members
found within their work limit.

Any account may submit one solution. Like every phase, it closes only after its deadline, when a
quorum has listed the operations that it holds. So a primary cannot favour one solution by leaving
better ones out.
"""

from crdt.facts.solutions import ChosenBundle, SolutionAwaited, SolutionSubmitted
from protocols.auction.clearing import AuctionOutcome
from protocols.auction.several_lots import ProposedSolution, judge
from protocols.ledger.auction_model import Auction, list_opened
from protocols.ledger.auctions.phases import enter_phase
from protocols.ledger.books import Books
from protocols.ledger.operations.solutions import SubmitSolution
from protocols.ledger.refused import OperationRefused

SOLUTIONS_MAX = 64
"""Submissions that one auction takes."""


def await_solution(books: Books, auction: Auction, found: AuctionOutcome) -> None:
    """Begin the solution phase, with the members' own outcome as the best so far."""
    auction.solution = tuple(ChosenBundle(award.winner, award.lots) for award in found.awards)
    enter_phase(books, auction, "auction_solution", (), books.parameters.auction_solution_ms)
    books.emit(
        SolutionAwaited(
            auction=auction.id,
            winners=auction.solution,
            gap_ppm=found.gap_ppm,
            deadline_ms=auction.stage_deadline_ms,
        )
    )


def submit(books: Books, auction: Auction, signer: bytes, item: SubmitSolution) -> None:
    """Accept a solution with better winners, or with a tighter proven bound. Raises
    OperationRefused."""
    if auction.stage != "auction_solution":
        raise OperationRefused("no_solution_wanted")
    if signer in auction.solvers:
        raise OperationRefused("already_submitted")
    if len(auction.solvers) >= SOLUTIONS_MAX:
        raise OperationRefused("too_many_solutions")
    standing = ProposedSolution(auction.solution, auction.proof)
    verdict = judge(
        auction.terms,
        list_opened(auction),
        (auction.seed, auction.id),
        ProposedSolution(item.winners, item.proof),
        standing,
    )
    if verdict is None:
        raise OperationRefused("infeasible")
    if not (verdict.better or verdict.nearer):
        raise OperationRefused("not_better")
    auction.solvers[signer] = None
    if verdict.better:
        auction.solution = item.winners
    if verdict.nearer:
        auction.proof = item.proof
    books.emit(
        SolutionSubmitted(
            auction=auction.id, account=signer, winners=item.winners, improved=verdict.better
        )
    )
