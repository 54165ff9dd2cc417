"""The past behind the local API: the newest tasks and auctions."""

from node.client.http import HttpClient
from node.features.history import routes
from node.features.history.schemas import AuctionHistory, TaskHistory


class HistoryClient:
    """See `NodeClient`. Lists may be longer than a page of the API."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def tasks(self, state: str | None, limit: int, cursor: str | None) -> TaskHistory:
        return self._client.call_pages(routes.TASKS, "tasks", limit, state=state, cursor=cursor)

    def auctions(
        self, state: str | None, limit: int, cursor: str | None, *, mine: bool = False
    ) -> AuctionHistory:
        wanted = {"state": state, "cursor": cursor, "mine": mine}
        return self._client.call_pages(routes.AUCTIONS, "auctions", limit, **wanted)
