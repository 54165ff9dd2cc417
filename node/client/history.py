"""A synchronous client of the local API's routes that list the newest tasks and auctions."""

from node.client.http import HttpClient
from node.tasks.history import routes
from node.tasks.history.schemas import AuctionHistory, TaskHistory


class HistoryClient:
    """Lists tasks and auctions. A `limit` above the API's page size is fetched in several pages."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def tasks(self, state: str | None, limit: int, cursor: str | None) -> TaskHistory:
        return self._client.call_pages(routes.TASKS, "tasks", limit, state=state, cursor=cursor)

    def auctions(
        self, state: str | None, limit: int, cursor: str | None, *, mine: bool = False
    ) -> AuctionHistory:
        params = {"state": state, "cursor": cursor, "mine": mine}
        return self._client.call_pages(routes.AUCTIONS, "auctions", limit, **params)
