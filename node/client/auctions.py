"""A client of the local API's routes about general auctions. Synchronous."""

from node.client.http import HttpClient, quote
from node.features.auctions import schemas
from node.schemas.task_options import TaskOptions


class AuctionClient:
    """One method for each route. Failures are Problems, as the API sent them."""

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def open(self, wanted: schemas.AuctionOrder) -> schemas.AuctionOpened:
        return self._client.change("POST", "/v1/auctions", schemas.AuctionOpened, wanted)

    def list(
        self,
        state: str | None = None,
        *,
        mine: bool = False,
        limit: int = 100,
        cursor: str | None = None,
    ) -> schemas.AuctionPage:
        params = {"state": state, "mine": mine, "limit": limit, "cursor": cursor}
        return self._client.ask("/v1/auctions", schemas.AuctionPage, **params)

    def show(self, prefix: str) -> schemas.Auction:
        return self._client.ask(_find(prefix), schemas.Auction)

    def bid(
        self,
        prefix: str,
        price: int | None = None,
        bundles: tuple[schemas.AuctionBundle, ...] = (),
    ) -> schemas.AuctionBidDone:
        """Without a price and bundles: pass."""
        wanted = schemas.AuctionBidOrder(price=price, bundles=bundles)
        path = _find(prefix, "/bids")
        return self._client.change("POST", path, schemas.AuctionBidDone, wanted)

    def cancel(self, prefix: str) -> schemas.AuctionSummary:
        return self._client.change("POST", _find(prefix, "/cancel"), schemas.AuctionSummary)

    def deliver(
        self, prefix: str, winner: str | None = None, blob: str | None = None, note: str = ""
    ) -> schemas.AuctionAward:
        wanted = schemas.AuctionDeliverOrder(winner=winner, blob=blob, note=note)
        path = _find(prefix, "/deliveries")
        return self._client.change("POST", path, schemas.AuctionAward, wanted)

    def accept(self, prefix: str, winner: str | None, paid_ppm: int) -> schemas.AuctionAward:
        wanted = schemas.AuctionAcceptOrder(winner=winner, paid_ppm=paid_ppm)
        path = _find(prefix, "/acceptances")
        return self._client.change("POST", path, schemas.AuctionAward, wanted)

    def plan_tasks(
        self,
        capability: str,
        count: int,
        budget: int | None = None,
        duration_ms: int | None = None,
        options: TaskOptions | None = None,
        input_bytes: int = 0,
    ) -> schemas.TaskPlan:
        wanted = schemas.TaskPlanOrder(
            capability=capability,
            count=count,
            budget=budget,
            duration_ms=duration_ms,
            options=options or TaskOptions(),
            input_bytes=input_bytes,
        )
        return self._client.change("POST", "/v1/tasks/plan", schemas.TaskPlan, wanted)

    def result(self, prefix: str, winner: str | None = None) -> bytes:
        return self._client.ask_bytes(_find(prefix, "/result"), winner=winner)

    def certificate(self, prefix: str, *, wait: bool = False) -> bytes:
        return self._client.ask_bytes(_find(prefix, "/certificate"), wait=wait)


def _find(prefix: str, rest: str = "") -> str:
    return f"/v1/auctions/{quote(prefix)}{rest}"
