"""Handles the API requests for wishes: public requests for capabilities that lack sellers."""

from fastapi import Request, Response

from node.api.bodies import answer, parse
from node.api.checks import CommitteeName, Limit
from node.api.handlers.base import Handlers, handles
from node.tasks.planner import TaskPlanner
from node.tasks.wishes import routes
from node.tasks.wishes.board import Board
from node.tasks.wishes.schemas import WishOrder, WishState
from node.tasks.wishes.wisher import Wisher, explain_shortage
from protocols.genesis import MAIN_COMMITTEE
from protocols.tasks.wishes import Wish


class WishHandlers(Handlers):
    """Publishes and lists wishes."""

    @handles(routes.LIST)
    async def _list(
        self, limit: Limit = 100, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """List the capabilities for which buyers wait because nobody sells them."""
        return answer(self._node.at(committee).services[Board].describe(limit))

    @handles(routes.WISH)
    async def _wish(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Publish a wish for ten seconds, unless the capability has enough sellers.

        Repeat the request until `lack` is empty, then submit the task.
        """
        order = parse(await request.body(), WishOrder)
        node = self._node.at(committee)
        if lack := await explain_shortage(node.services[TaskPlanner], order):
            wish = Wish(node.get_id(), order.capability, order.specification, order.budget)
            await self._node.services[Wisher].renew(wish, lack)
        return answer(WishState(lack))
