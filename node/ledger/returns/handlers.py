"""Handles the API requests about the credits that this node returns to its buyers."""

from fastapi import Request, Response

from node.api.bodies import answer, parse
from node.api.handlers.base import Handlers, handles
from node.ledger.returns import routes
from node.ledger.returns.schemas import ReturnsOrder
from node.ledger.returns.service import ReturnFlow


class ReturnHandlers(Handlers):
    """Shows and sets the return flow."""

    @handles(routes.SHOW)
    async def _show(self) -> Response:
        """Show this node's surplus with each partner, and the share that it returns each day."""
        return answer(await self._node.services[ReturnFlow].describe())

    @handles(routes.SET)
    async def _set(self, request: Request) -> Response:
        """Set the share of its surplus that this node returns to its buyers each day."""
        order = parse(await request.body(), ReturnsOrder)
        flow = self._node.services[ReturnFlow]
        await flow.set_share(order.daily_ppm)
        return answer(await flow.describe())
