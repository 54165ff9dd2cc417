"""A client of the local API's routes about capabilities that a program lends its node.
Synchronous."""

from urllib.parse import quote

from node.client.http import HttpClient
from node.features.offers import schemas


class OfferClient:
    """One method for each route. Failures are Problems, as the API sent them."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def lend(self, wanted: schemas.OfferRequest) -> schemas.Offer:
        return self._client.change("POST", "/v1/offers", schemas.Offer, wanted)

    def list(self) -> schemas.Offers:
        return self._client.ask_list("/v1/offers", schemas.Offers, "offers")

    def withdraw(self, name: str) -> schemas.Offer:
        return self._client.change("DELETE", f"/v1/offers/{quote(name, safe='')}", schemas.Offer)

    def reoffer(self, name: str, risk_bond: bool = False) -> schemas.Reoffered:
        path, wanted = f"/v1/offers/{quote(name, safe='')}/again", schemas.ReofferRequest(risk_bond)
        return self._client.change("POST", path, schemas.Reoffered, wanted)
