"""A synchronous client of the API's routes for graphs: tasks that use each other's results."""

from node.client.http import HttpClient, quote
from node.extras.graphs import routes
from node.extras.graphs.schemas import GraphOrder, Graphs, GraphShown


class GraphClient:
    """Has one method for each of these routes. An error response is raised as a `Problem`."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def submit(self, order: GraphOrder) -> GraphShown:
        return self._client.call(routes.SUBMIT, order)

    def list(self, limit: int, cursor: str | None = None) -> Graphs:
        return self._client.call(routes.LIST, limit=limit, cursor=cursor)

    def show(self, prefix: str) -> GraphShown:
        return self._client.call(routes.SHOW, prefix=quote(prefix))

    def result(self, prefix: str, step: str | None = None) -> bytes:
        return self._client.call(routes.RESULT, prefix=quote(prefix), step=step)

    def receipt(self, prefix: str) -> bytes:
        return self._client.call(routes.RECEIPT, prefix=quote(prefix))

    def cancel(self, prefix: str) -> GraphShown:
        return self._client.call(routes.CANCEL, prefix=quote(prefix))
