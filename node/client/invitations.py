"""A synchronous client of the local API's routes for invitations. They need the owner's token."""

from node.client.http import HttpClient
from node.membership.invitations import routes
from node.membership.invitations.schemas import Invitation, InvitationLine, Invitations


class InvitationClient:
    """Has one method for each of these routes. An error response is raised as a `Problem`."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def make(
        self,
        credits: int,
        duration_ms: int,
        member: bool = False,
        *,
        seat: bool = True,
        machines: int = 0,
    ) -> InvitationLine:
        order = {"credits": credits, "duration_ms": duration_ms}
        if member:
            order["member"] = True
        if not seat:
            order["seat"] = False
        if machines:
            order["machines"] = machines
        return self.show(self._client.call(routes.MAKE, order).id)

    def show(self, id_: str) -> InvitationLine:
        return self._client.call(routes.SHOW, id=id_)

    def list(self) -> Invitations:
        return self._client.call_pages(routes.LIST, "invitations")

    def take_back(self, id_: str) -> Invitation:
        return self._client.call(routes.TAKE_BACK, id=id_)
