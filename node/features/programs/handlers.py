"""Handlers of the routes about commands."""

from typing import Annotated

from fastapi import Query, Response

from node.api.bodies import answer
from node.api.checks import Prefix
from node.api.handlers.base import Handlers, handles
from node.features.programs import routes
from node.features.programs.bids import Bids
from node.features.programs.buying import CommandPurchases
from node.schemas.peer_ids import read_peer_id

_Seller = Annotated[
    str | None, Query(min_length=1, max_length=64, description="The only PeerId to ask.")
]


class CommandHandlers(Handlers):
    """Handles the HTTP requests about commands."""

    @handles(routes.BIDS)
    async def _list_bids(self, seller: _Seller = None) -> Response:
        """Ask the sellers whether they take a command now, and at which price."""
        only_seller = read_peer_id(seller, "seller") if seller else None
        return answer(await self._node.services[Bids].collect(only_seller))

    @handles(routes.LOG)
    async def _show_log(self, prefix: Prefix) -> Response:
        """Get the end of a command's output from its seller."""
        return answer(await self._node.services[CommandPurchases].read_log(prefix.lower()))
