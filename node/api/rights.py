"""What a token must be allowed to do for each route of the local API. The API cannot be made with a
route that stands nowhere in this table."""

from collections.abc import Sequence
from typing import Literal, get_args

from starlette.routing import BaseRoute, Match, Route
from starlette.types import Scope

from node.grants.records import Grant
from node.grants.words import explain_right
from node.schemas.tokens import May

Right = Literal["anyone", "read", "trade", "operate", "owner"]
"""Each includes those before it. anyone: no token is needed. owner: the one in api.token alone."""

RIGHTS: dict[Right, tuple[str, ...]] = {
    "anyone": ("GET /", "GET /dashboard/{name}", "GET /health", "GET /ready"),
    "read": (
        "GET /metrics",
        "GET /openapi.json",
        "GET /v1/actors",
        "GET /v1/actors/state",
        "GET /v1/anomalies",
        "GET /v1/auctions",
        "GET /v1/auctions/{prefix}",  # without what the node has sealed: that needs `trade`
        "GET /v1/auctions/{prefix}/certificate",
        "GET /v1/auctions/{prefix}/result",
        "GET /v1/capabilities",
        "GET /v1/cells",
        "GET /v1/cells/value",
        "GET /v1/committees",
        "GET /v1/crossings",
        "GET /v1/crossings/{operation}",
        "GET /v1/data",
        "GET /v1/data/events",
        "GET /v1/data/keys",
        "GET /v1/directory",
        "GET /v1/directory/card",
        "GET /v1/events",
        "GET /v1/evidence",
        "GET /v1/evidence/{prefix}",
        "GET /v1/evidence/{prefix}/file",
        "GET /v1/facts",
        "GET /v1/fundings",
        "GET /v1/fundings/{prefix}",
        "GET /v1/graphs",
        "GET /v1/graphs/{prefix}",
        "GET /v1/graphs/{prefix}/receipt",
        "GET /v1/graphs/{prefix}/result",
        "GET /v1/history/about/{id}",
        "GET /v1/history/auctions",
        "GET /v1/history/entries/{position}/proof",
        "GET /v1/history/find",
        "GET /v1/history/tasks",
        "GET /v1/market/halts",
        "GET /v1/market/prices",
        "GET /v1/market/prices/history",
        "GET /v1/market/screens",
        "GET /v1/members",
        "GET /v1/offers",
        "GET /v1/peers",
        "GET /v1/reputation",
        "GET /v1/reputation/explanation",
        "GET /v1/stake",
        "GET /v1/stake/facts",
        "GET /v1/status",
        "GET /v1/tasks",
        "GET /v1/tasks/{prefix}",
        "GET /v1/tasks/{prefix}/logs",
        "GET /v1/tasks/{prefix}/proof",
        "GET /v1/tasks/{prefix}/result",
        "GET /v1/upgrades",
        "GET /v1/variables",
        "GET /v1/variables/history",
        "GET /v1/variables/show",
        "GET /v1/views",
        "GET /v1/views/events",
        "POST /mcp",  # its tools ask the other routes with the same token
        "POST /v1/ask/plan",  # these three only ask
        "POST /v1/proofs/verify",
        "POST /v1/tasks/plan",
    ),
    "trade": (
        "DELETE /v1/cells/value",
        "DELETE /v1/data",
        "POST /v1/actors/call",
        "POST /v1/actors/payments",
        "POST /v1/actors/send",
        "POST /v1/ask",
        "POST /v1/auctions",
        "POST /v1/auctions/{prefix}/acceptances",
        "POST /v1/auctions/{prefix}/bids",
        "POST /v1/auctions/{prefix}/cancel",
        "POST /v1/auctions/{prefix}/deliveries",
        "POST /v1/crossings",
        "POST /v1/fundings",
        "POST /v1/graphs",
        "POST /v1/graphs/{prefix}/cancel",
        "POST /v1/operations",  # signed already, so by somebody who has that account's key
        "POST /v1/payments",
        "POST /v1/tasks",
        "POST /v1/tasks/{prefix}/answer",
        "POST /v1/tasks/{prefix}/cancel",
        "POST /v1/transfers",
        "POST /v1/variables",
        "POST /v1/variables/value",
        "PUT /v1/blobs",
        "PUT /v1/blobs/several",
        "PUT /v1/cells/value",
        "PUT /v1/data",
    ),
    "operate": (
        "DELETE /v1/offers/{name}",
        "POST /v1/actors/move",
        "POST /v1/bonds",
        "POST /v1/cells/writers",
        "POST /v1/committees",
        "POST /v1/committees/consents",
        "POST /v1/evidence",
        "POST /v1/members/join",
        "POST /v1/members/leave",
        "POST /v1/members/votes",
        "POST /v1/offers",
        "POST /v1/reopenings",
        "POST /v1/unbondings",
        "POST /v1/upgrades/consents",
        "POST /v1/variables/report",
    ),
    "owner": (
        "DELETE /v1/hooks/{name}",
        "DELETE /v1/invitations/{id}",
        "DELETE /v1/tokens/{name}",
        "GET /v1/hooks",
        "GET /v1/invitations",
        "GET /v1/invitations/{id}",
        "GET /v1/tokens",
        "POST /v1/actors",  # these two run any code on this machine
        "POST /v1/actors/owners",
        "POST /v1/actors/stop",
        "POST /v1/hooks",  # the node calls any address that it is given here
        "POST /v1/invitations",
        "POST /v1/offers/{name}/again",  # it stakes the whole bond
        "POST /v1/shutdown",
        "POST /v1/tokens",
    ),
}
_ORDER: tuple[Right, ...] = get_args(Right)
_RIGHT_OF = {route: right for right, routes in RIGHTS.items() for route in routes}


def get_right(method: str, path: str) -> Right:
    """Raises KeyError for a route that the table lacks."""
    return _RIGHT_OF[f"{method} {path}"]


def includes(may: May, right: Right) -> bool:
    return _ORDER.index(right) <= _ORDER.index(may)


class Gate:
    """Knows which of an application's routes a request goes to."""

    def __init__(self, routes: Sequence[BaseRoute]) -> None:
        self._routes = routes

    def check(self, scope: Scope, grant: Grant) -> None:
        """Raise Problem where the token may not do that. What no route takes passes: the
        application says so."""
        for route in self._routes:
            if isinstance(route, Route) and route.matches(scope)[0] == Match.FULL:
                right = get_right(scope["method"], route.path)
                if not includes(grant.may, right):
                    raise explain_right(grant, right)
                return
