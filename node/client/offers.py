"""A synchronous client of the API's routes for offering capabilities through a running node.

A capability is a type of task. `lend` offers one whose work the calling program does, and must be
repeated to keep the offer alive.
"""

from node.agents.offers import routes, schemas
from node.client.http import HttpClient


class OfferClient:
    """Has one method for each of these routes. An error response is raised as a `Problem`."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def lend(self, wanted: schemas.OfferRequest) -> schemas.Offer:
        return self._client.call(routes.LEND, wanted)

    def list(self) -> schemas.Offers:
        return self._client.call_pages(routes.LIST, "offers")

    def withdraw(self, name: str) -> schemas.Offer:
        return self._client.call(routes.WITHDRAW, name=name)

    def reoffer(self, name: str, risk_bond: bool = False) -> schemas.Reoffered:
        return self._client.call(routes.REOFFER, schemas.ReofferRequest(risk_bond), name=name)
