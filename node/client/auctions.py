"""A synchronous client of the API's routes for auctions that users open to buy or sell items."""

from node.client.http import HttpClient, quote
from node.extras.auctions import routes, schemas
from node.schemas.task_options import TaskOptions
from node.tasks.routes import PLAN_TASKS


class AuctionClient:
    """Has one method for each of these routes. An error response is raised as a `Problem`."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def open(self, wanted: schemas.AuctionOrder) -> schemas.AuctionOpened:
        return self._client.call(routes.OPEN, wanted)

    def list(
        self,
        state: str | None = None,
        *,
        mine: bool = False,
        limit: int = 100,
        cursor: str | None = None,
    ) -> schemas.AuctionPage:
        params = {"state": state, "mine": mine, "limit": limit, "cursor": cursor}
        return self._client.call(routes.LIST, **params)

    def show(self, prefix: str) -> schemas.Auction:
        return self._client.call(routes.SHOW, prefix=quote(prefix))

    def bid(
        self,
        prefix: str,
        price: int | None = None,
        bundles: tuple[schemas.AuctionBundle, ...] = (),
    ) -> schemas.AuctionBidDone:
        """Bid in an auction. With neither a price nor bundles, decline to bid."""
        body = schemas.AuctionBidOrder(price=price, bundles=bundles)
        return self._client.call(routes.BID, body, prefix=quote(prefix))

    def cancel(self, prefix: str) -> schemas.AuctionSummary:
        return self._client.call(routes.CANCEL, prefix=quote(prefix))

    def deliver(
        self, prefix: str, winner: str | None = None, blob: str | None = None, note: str = ""
    ) -> schemas.AuctionAward:
        body = schemas.AuctionDeliverOrder(winner=winner, blob=blob, note=note)
        return self._client.call(routes.DELIVER, body, prefix=quote(prefix))

    def accept(self, prefix: str, winner: str | None, paid_ppm: int) -> schemas.AuctionAward:
        body = schemas.AuctionAcceptOrder(winner=winner, paid_ppm=paid_ppm)
        return self._client.call(routes.ACCEPT, body, prefix=quote(prefix))

    def plan_tasks(
        self,
        capability: str,
        count: int,
        budget: int | None = None,
        duration_ms: int | None = None,
        options: TaskOptions | None = None,
        input_bytes: int = 0,
    ) -> schemas.TaskPlan:
        body = schemas.TaskPlanOrder(
            capability=capability,
            count=count,
            budget=budget,
            duration_ms=duration_ms,
            options=options or TaskOptions(),
            input_bytes=input_bytes,
        )
        return self._client.call(PLAN_TASKS, body)

    def result(self, prefix: str, winner: str | None = None) -> bytes:
        return self._client.call(routes.RESULT, prefix=quote(prefix), winner=winner)

    def certificate(self, prefix: str, *, wait: bool = False) -> bytes:
        return self._client.call(routes.CERTIFICATE, prefix=quote(prefix), wait=wait)
