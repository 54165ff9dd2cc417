"""A client of the local API's routes about graphs of tasks. Synchronous."""

from node.client.http import HttpClient, quote
from node.features.graphs.schemas import GraphOrder, Graphs, GraphShown


class GraphClient:
    """One method for each route. Failures are Problems, as the API sent them."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def submit(self, order: GraphOrder) -> GraphShown:
        return self._client.change("POST", "/v1/graphs", GraphShown, order)

    def list(self, limit: int, cursor: str | None = None) -> Graphs:
        return self._client.ask("/v1/graphs", Graphs, limit=limit, cursor=cursor)

    def show(self, prefix: str) -> GraphShown:
        return self._client.ask(f"/v1/graphs/{quote(prefix)}", GraphShown)

    def result(self, prefix: str, step: str | None = None) -> bytes:
        return self._client.ask_bytes(f"/v1/graphs/{quote(prefix)}/result", step=step)

    def receipt(self, prefix: str) -> bytes:
        return self._client.ask_bytes(f"/v1/graphs/{quote(prefix)}/receipt")

    def cancel(self, prefix: str) -> GraphShown:
        return self._client.change("POST", f"/v1/graphs/{quote(prefix)}/cancel", GraphShown)
