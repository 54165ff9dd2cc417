"""Searches for a better set of winning bids in combinatorial auctions that the committee could not
solve exactly.

While such an auction waits for solutions, each member runs a search in a worker process, one
auction at a time. It submits its result if that improves on the auction's current solution. Members
submit in turn, in an order derived from the auction's id, so that most of them see the improvement
already made and save the fee.
"""

import hashlib
import logging

import trio

from node.agents.work.worker_process import remove_tree
from node.extras.auctions.solver_job import SolverJob, SolverResult
from node.extras.auctions.solver_process import SolverFailed, solve_apart
from node.logger.lines import about
from node.pbft.listeners import Woken
from node.place import Place
from protocols.auction.several_lots import ProposedSolution, judge
from protocols.ledger.auction_model import SolutionWanted
from protocols.ledger.operations.solutions import SubmitSolution

logger = logging.getLogger("econode.solver")

FOLDER_NAME = "solver"
CELLS_MAX = 60_000_000
"""The work limit of one search, counted in cells of the simplex tableau. It amounts to some
seconds, so the search ends within the default deadline for solutions.
"""
TURN_SECONDS = 0.5
"""The delay between the turns of two members to submit."""
TRIED_MAX = 1_024
"""How many searched auctions are remembered."""


class Solver(Woken):
    """Searches in the background for a better set of winning bids in combinatorial auctions, and
    submits any improvement to the committee.

    It serves one committee, and works only while this node is a member.
    """

    def __init__(self, place: Place) -> None:
        super().__init__()
        self._place = place
        self._folder = place.node.home.path / FOLDER_NAME / place.id.hex()
        self._tried: dict[bytes, None] = {}

    def _is_concerned(self) -> bool:
        return bool(self._place.chain.state.books.auctions)

    async def run(self) -> None:
        """Solve waiting auctions until cancelled."""
        await trio.to_thread.run_sync(remove_tree, self._folder)  # left by a killed node
        self._news.set()
        while True:
            await self._news.wait()
            self._news = trio.Event()
            while (wanted := self._find_wanted()) is not None:
                self._tried[wanted.auction] = None
                await self._solve(wanted)

    def _find_wanted(self) -> SolutionWanted | None:
        place = self._place
        me = self._place.node.key.public
        if place.seat.catch_up.is_behind() or not place.committee.is_member(me):
            return None
        while len(self._tried) > TRIED_MAX:
            del self._tried[next(iter(self._tried))]
        wanted = place.chain.state.solutions_wanted(me)
        return next((each for each in wanted if each.auction not in self._tried), None)

    async def _solve(self, wanted: SolutionWanted) -> None:
        job = SolverJob(wanted.auction, wanted.seed, wanted.terms, wanted.bids, CELLS_MAX)
        try:
            found = await solve_apart(job, self._folder)
        except (SolverFailed, OSError) as error:
            logger.warning(
                "auction %s: this node could not compute the best combination of bids: %s",
                wanted.auction.hex()[:8],
                error,
                extra=about("no_solution", auction=wanted.auction),
            )
            return
        await trio.sleep(TURN_SECONDS * self._get_turn(wanted.auction))
        self._submit(wanted.auction, found)

    def _get_turn(self, auction: bytes) -> int:
        """How many members have their turn to submit before this one."""
        members = self._place.committee.members
        me = self._place.node.key.public
        order = sorted(members, key=lambda key: hashlib.sha256(auction + key).digest())
        return order.index(me) if me in order else len(order)

    def _submit(self, auction: bytes, found: SolverResult) -> None:
        """Submit the solution if its winners are better than the auction's current ones, or if it
        proves a tighter bound on the best possible value.
        """
        me = self._place.node.key.public
        for wanted in self._place.chain.state.solutions_wanted(me):
            if wanted.auction == auction:
                verdict = judge(
                    wanted.terms,
                    wanted.bids,
                    (wanted.seed, wanted.auction),
                    ProposedSolution(found.winners, found.proof),
                    ProposedSolution(wanted.winners, wanted.proof),
                )
                if verdict is not None and (verdict.better or verdict.nearer):
                    body = SubmitSolution(auction, found.winners, found.proof)
                    self._place.account.try_submit(body)
