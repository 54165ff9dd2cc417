"""The HTTP handler that lists the sellers to which an Executor can send function calls directly."""

from fastapi import Request, Response

from node.api.bodies import answer, parse
from node.api.handlers.base import Handlers, handles
from node.functions import routes
from node.functions.schemas import SellersRequest
from node.functions.sellers import FunctionSellerList


class FunctionHandlers(Handlers):
    """Handles the HTTP requests about direct calls of functions."""

    @handles(routes.SELLERS)
    async def _sellers(self, request: Request) -> Response:
        """List the sellers that take an Executor's calls directly, and report its checks.

        The Executor sends its packs through a WebSocket to this path, with the subprotocol
        `econode-packs` and the parameters `capability` and `run`.
        """
        body = parse(await request.body(), SellersRequest)
        return answer(await self._node.services[FunctionSellerList].describe(body))
