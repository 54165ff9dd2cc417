"""HTTP handlers of the local API for invitations to join the network. Only the node's owner may use
them."""

from typing import Annotated

from fastapi import Path, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.membership.invitations import routes
from node.membership.invitations.schemas import (
    InvitationOrder,
    Invitations,
)
from node.pages import cut_page
from node.schemas.answer import KEY_HEADER

InvitationId = Annotated[
    str, Path(pattern="^[0-9a-f]{32}$", description="The invitation's id: 32 hex digits.")
]


class InvitationHandlers(Handlers):
    """Handles the API requests that create, show, list and revoke invitations to join the
    network."""

    @handles(routes.MAKE)
    async def _make(self, request: Request) -> Response:
        """Create an invitation to join the network, and set credits aside for the newcomer.

        The body is an `InvitationOrder`. The credits go into a separate account, which the newcomer
        claims with the invitation's secret line of text.
        """
        order = parse(await request.body(), InvitationOrder)
        key = request.headers.get(KEY_HEADER)
        return answer(await self._node.invitations.make(order, key))

    @handles(routes.SHOW)
    async def _show(self, id: InvitationId) -> Response:
        """Get an invitation as the secret line of text with which a newcomer joins the network."""
        return answer(self._node.invitations.show(id))

    @handles(routes.LIST)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List the invitations that this node has issued, and whether each newcomer has claimed the
        credits that were set aside as a gift."""
        invitations = self._node.invitations.list()
        page, next_cursor = cut_page(invitations, lambda invitation: invitation.id, limit, cursor)
        return answer(Invitations(invitations=page, next=next_cursor))

    @handles(routes.TAKE_BACK)
    async def _take_back(self, id: InvitationId) -> Response:
        """Revoke an invitation to join the network, and take back the credits that were set aside
        for the newcomer and not claimed, minus a fee."""
        return answer(await self._node.invitations.take_back(id))
