"""A synchronous client of the local API's routes for the market.

They cover prices, trading halts, detected anomalies, and variables (shared numbers that a committee
decides).
"""

from crdt.facts.market import VariableTerms
from node.client.http import HttpClient
from node.extras.market import routes, schemas
from node.extras.market.anomaly_schemas import Anomalies


class MarketClient:
    """Has one method for each of these routes. An error response is raised as a `Problem`."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def prices(self) -> schemas.MarketPrices:
        return self._client.call_pages(routes.PRICES, "prices")

    def price_history(self, capability: str, limit: int = 100) -> schemas.PriceHistory:
        return self._client.call(routes.HISTORY, capability=capability, limit=limit)

    def halts(self, capability: str | None = None, limit: int = 100) -> schemas.MarketHalts:
        return self._client.call(routes.HALTS, capability=capability, limit=limit)

    def screens(self, positions: int = 2_000, *, everything: bool = False) -> schemas.Screened:
        params = {"positions": positions, "everything": everything}
        return self._client.call_pages(routes.SCREENS, "evidence", **params)

    def anomalies(self) -> Anomalies:
        return self._client.call(routes.ANOMALIES)

    def variables(self) -> schemas.Variables:
        return self._client.call_pages(routes.VARIABLES, "variables")

    def variable(self, name: str) -> schemas.Variable:
        return self._client.call(routes.VARIABLE, name=name)

    def variable_history(self, name: str) -> schemas.VariableHistory:
        return self._client.call_pages(routes.VARIABLE_HISTORY, "events", name=name)

    def open_variable(self, terms: VariableTerms) -> schemas.VariableDone:
        return self._client.call(routes.OPEN, terms)

    def set_variable(self, name: str, value: str) -> schemas.VariableDone:
        return self._client.call(routes.SET, schemas.VariableValue(value=value), name=name)

    def report(self, name: str, objective_ppm: int) -> schemas.VariableDone:
        body = schemas.VariableReport(objective_ppm=objective_ppm)
        return self._client.call(routes.REPORT, body, name=name)
