"""Handlers of the routes for polls."""

from fastapi import Request, Response

from node.api.bodies import answer, parse
from node.api.checks import Prefix, Proof, check_prefix
from node.api.handlers.base import Handlers, handles
from node.extras.polls import routes, schemas
from node.extras.polls.service import PollService
from node.problem import Problem
from protocols.genesis import MAIN_COMMITTEE


class PollHandlers(Handlers):
    """Handles the API requests that open, show and withdraw polls, and that vote in them."""

    @handles(routes.LIST)
    async def _list(self) -> Response:
        """List up to 100 open polls, and the last 100 that have ended."""
        return answer(await self._node.services[PollService].list_polls())

    @handles(routes.SHOW)
    async def _show(self, poll: Prefix, proof: Proof = False) -> Response:
        """Show a poll's tally, and whether this node's ballot was counted. With `proof`, get the
        proof of an ended poll's result."""
        found = await self._node.services[PollService].show(check_prefix(poll))
        if not proof:
            return answer(found)
        if found.state != "ended":
            remedy = "ask again when it has ended"
            raise Problem("no-result", "the poll is still open", remedy=remedy, status=409)
        committee = self._node.at(MAIN_COMMITTEE).get_id()
        return answer(await self._node.proofs.prove(committee, "poll", found.id))

    @handles(routes.OPEN)
    async def _open(self, request: Request) -> Response:
        """Open a poll. It locks a deposit until its end, and costs a fee for every eight voters."""
        wanted = parse(await request.body(), schemas.PollOrder)
        return answer(await self._node.services[PollService].open(wanted))

    @handles(routes.VOTE)
    async def _vote(self, request: Request, poll: Prefix) -> Response:
        """Cast this node's ballot in a poll. It is public and final."""
        wanted = parse(await request.body(), schemas.BallotOrder)
        return answer(await self._node.services[PollService].vote(check_prefix(poll), wanted))

    @handles(routes.WITHDRAW)
    async def _withdraw(self, poll: Prefix) -> Response:
        """Withdraw this node's own poll before its first ballot. The deposit comes back."""
        return answer(await self._node.services[PollService].withdraw(check_prefix(poll)))

    @handles(routes.DELEGATE)
    async def _delegate(self, request: Request) -> Response:
        """Name the account whose ballots count for this node in polls where it casts none."""
        wanted = parse(await request.body(), schemas.DelegateOrder)
        return answer(await self._node.services[PollService].delegate(wanted.delegate))
