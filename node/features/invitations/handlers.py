"""The local API's routes about invitations: for the owner alone."""

from typing import Annotated

from fastapi import Path, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.features.invitations import routes
from node.features.invitations.schemas import (
    InvitationOrder,
    Invitations,
)
from node.pages import cut_page
from node.schemas.answer import KEY_HEADER

InvitationId = Annotated[
    str, Path(pattern="^[0-9a-f]{32}$", description="The invitation's id: 32 hex digits.")
]


class InvitationHandlers(Handlers):
    """Answers the routes of this feature's routes.py."""

    @handles(routes.MAKE)
    async def _make(self, request: Request) -> Response:
        """Create an invitation (body: InvitationOrder). Its credits go into a separate account,
        which a newcomer claims with the invitation's line."""
        order = parse(await request.body(), InvitationOrder)
        key = request.headers.get(KEY_HEADER)
        return answer(await self._node.invitations.make(order, key))

    @handles(routes.SHOW)
    async def _show(self, id: InvitationId) -> Response:
        """Get an invitation's line, to send to the newcomer."""
        return answer(self._node.invitations.show(id))

    @handles(routes.LIST)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List this node's invitations, and whether their credits were claimed."""
        found = self._node.invitations.list()
        page, following = cut_page(found, lambda each: each.id, limit, cursor)
        return answer(Invitations(invitations=page, next=following))

    @handles(routes.TAKE_BACK)
    async def _take_back(self, id: InvitationId) -> Response:
        """Revoke an invitation and reclaim its unclaimed credits, minus a fee."""
        return answer(await self._node.invitations.take_back(id))
