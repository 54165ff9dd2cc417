"""HTTP handlers that list the pool's machines, and the work sold to and bought from each."""

from fastapi import Response
from msgspec.structs import replace

from node.api.bodies import answer
from node.api.checks import PAGE_MAX, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.features.joining.names.service import Naming
from node.features.pooling.partners import routes
from node.features.pooling.partners.pool import PoolView
from node.features.pooling.partners.schemas import Usage
from node.features.pooling.partners.usage import UsageBook
from node.pages import cut_page


class PartnerHandlers(Handlers):
    """Handles the HTTP requests for the pool, and for usage by peer."""

    @handles(routes.POOL)
    async def _show_pool(self) -> Response:
        """List the pool's machines with their cores, memory, GPUs, models and load.

        The node asks its connected sellers for their load, and waits up to a second for them.
        """
        return answer(await self._node.services[PoolView].describe())

    @handles(routes.USAGE)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List who has run how much on this node, and what it has run where, by day."""
        names = self._node.services[Naming].list_shown()
        book = self._node.services[UsageBook]
        uses = [replace(use, name=names.get(use.peer_id)) for use in book.list_uses()]
        page = cut_page(
            uses, lambda use: f"{use.day}.{use.peer_id[-16:]}.{use.role}", limit, cursor
        )
        return answer(Usage(*page))
