"""HTTP handlers that list and set the names of this node and of other accounts."""

from fastapi import Request, Response

from node.api.bodies import answer, parse
from node.api.handlers.base import Handlers, handles
from node.membership.names import routes
from node.membership.names.schemas import NameOrder
from node.membership.names.service import Naming


class NameHandlers(Handlers):
    """Handles the HTTP requests about names."""

    @handles(routes.LIST)
    async def _list(self) -> Response:
        """List the owner's names for accounts, and what other nodes call themselves."""
        return answer(self._node.services[Naming].describe())

    @handles(routes.SET)
    async def _set(self, request: Request) -> Response:
        """Name this node, or give another account a nickname."""
        return answer(self._node.services[Naming].set(parse(await request.body(), NameOrder)))
