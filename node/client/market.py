"""A client of the local API's routes about markets and variables. Synchronous."""

from typing import Any

from crdt.facts.market import VariableTerms
from node.client.http import HttpClient
from node.features.market import schemas
from node.features.market.anomaly_schemas import Anomalies


class MarketClient:
    """One method for each route. Failures are Problems, as the API sent them."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def prices(self) -> schemas.MarketPrices:
        return self._client.ask_list("/v1/market/prices", schemas.MarketPrices, "prices")

    def price_history(self, capability: str, limit: int = 100) -> schemas.PriceHistory:
        path = "/v1/market/prices/history"
        return self._client.ask(path, schemas.PriceHistory, capability=capability, limit=limit)

    def halts(self, capability: str | None = None, limit: int = 100) -> schemas.MarketHalts:
        path = "/v1/market/halts"
        return self._client.ask(path, schemas.MarketHalts, capability=capability, limit=limit)

    def screens(self, positions: int = 2_000, *, everything: bool = False) -> schemas.Screened:
        params = {"positions": positions, "everything": everything}
        return self._client.ask_list("/v1/market/screens", schemas.Screened, "evidence", **params)

    def anomalies(self) -> Anomalies:
        return self._client.ask("/v1/anomalies", Anomalies)

    def variables(self) -> schemas.Variables:
        return self._client.ask_list("/v1/variables", schemas.Variables, "variables")

    def variable(self, name: str) -> schemas.Variable:
        return self._client.ask("/v1/variables/show", schemas.Variable, name=name)

    def variable_history(self, name: str) -> schemas.VariableHistory:
        path = "/v1/variables/history"
        return self._client.ask_list(path, schemas.VariableHistory, "events", name=name)

    def open_variable(self, terms: VariableTerms) -> schemas.VariableDone:
        return self._tell("/v1/variables", terms)

    def set_variable(self, name: str, value: str) -> schemas.VariableDone:
        return self._tell("/v1/variables/value", schemas.VariableValue(value=value), name=name)

    def report(self, name: str, objective_ppm: int) -> schemas.VariableDone:
        body = schemas.VariableReport(objective_ppm=objective_ppm)
        return self._tell("/v1/variables/report", body, name=name)

    def _tell(self, path: str, body: Any, **params: Any) -> schemas.VariableDone:
        return self._client.change("POST", path, schemas.VariableDone, body, **params)
