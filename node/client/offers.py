"""A client of the local API's routes about capabilities that a program lends its node.
Synchronous."""

from urllib.parse import quote

from node.answers import offers as service
from node.client.http import HttpClient


class OfferClient:
    """One method for each route. Failures are Problems, as the API sent them."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def lend(self, wanted: service.OfferRequest) -> service.Offer:
        return self._client.change("POST", "/v1/offers", service.Offer, wanted)

    def list(self) -> service.Offers:
        return self._client.ask_list("/v1/offers", service.Offers, "offers")

    def withdraw(self, name: str) -> service.Offer:
        return self._client.change("DELETE", f"/v1/offers/{quote(name, safe='')}", service.Offer)

    def reoffer(self, name: str, risk_bond: bool = False) -> service.Reoffered:
        path, wanted = f"/v1/offers/{quote(name, safe='')}/again", service.ReofferRequest(risk_bond)
        return self._client.change("POST", path, service.Reoffered, wanted)
