"""A client of the local API's routes about invitations. Synchronous; for the owner alone."""

from urllib.parse import quote

from node.client.http import HttpClient
from node.features.invitations.schemas import Invitation, InvitationLine, Invitations


class InvitationClient:
    """One method for each route. Failures are Problems, as the API sent them."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def make(self, credits: int, duration_ms: int) -> InvitationLine:
        order = {"credits": credits, "duration_ms": duration_ms}
        return self.show(self._client.change("POST", "/v1/invitations", Invitation, order).id)

    def show(self, id_: str) -> InvitationLine:
        return self._client.ask(f"/v1/invitations/{quote(id_, safe='')}", InvitationLine)

    def list(self) -> Invitations:
        return self._client.ask_list("/v1/invitations", Invitations, "invitations")

    def take_back(self, id_: str) -> Invitation:
        path = f"/v1/invitations/{quote(id_, safe='')}"
        return self._client.change("DELETE", path, Invitation)
