"""The HTTP handler that lists the work that this node has sold to and bought from each peer."""

from fastapi import Response
from msgspec.structs import replace

from node.api.bodies import answer
from node.api.checks import PAGE_MAX, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.features.names.service import Naming
from node.features.partners import routes
from node.features.partners.schemas import Usage
from node.features.partners.usage import UsageBook
from node.pages import cut_page


class PartnerHandlers(Handlers):
    """Handles the HTTP request for usage by peer."""

    @handles(routes.USAGE)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List who has run how much on this node, and what it has run where, by day."""
        names = self._node.services[Naming].list_shown()
        book = self._node.services[UsageBook]
        uses = [replace(each, name=names.get(each.peer_id)) for each in book.list_uses()]
        page = cut_page(uses, lambda x: f"{x.day}.{x.peer_id[-16:]}.{x.role}", limit, cursor)
        return answer(Usage(*page))
