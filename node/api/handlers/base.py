"""The base class of route handlers, and the decorator that ties a method to its route."""

from collections.abc import Awaitable, Callable
from functools import wraps
from typing import Any

from node.api.contract import AddRoute
from node.api.event_stream import OpenStream
from node.api.node_service import NodeService
from node.ledger.light.following import refuse_light
from node.routes.route import Light, Route

Handler = Callable[..., Awaitable[Any]]


def handles[F: Callable[..., Any]](route: Route[Any]) -> Callable[[F], F]:
    """Mark a method of a `Handlers` class as the handler of `route`. The method's docstring and
    parameters describe the route in the OpenAPI document."""

    def mark(method: F) -> F:
        vars(method)["route"] = route
        return method

    return mark


class Handlers:
    """The base class for a group of HTTP handlers of one node's local API.

    `open_stream` makes an event stream.
    """

    def __init__(self, node: NodeService, open_stream: OpenStream | None = None) -> None:
        self._node = node
        if open_stream is not None:
            self._open_stream = open_stream

    def add(self, route: AddRoute, light: Light | None = None) -> None:
        """Register each method that `handles` marked.

        `light` is given only on a light node (one that holds no log). It says how a route behaves
        there unless the route declares that itself: "own" serves it as usual, and "refused" rejects
        it.
        """
        for base in type(self).__mro__:
            for name, method in vars(base).items():
                declared = getattr(method, "route", None)
                if isinstance(declared, Route):
                    route(
                        declared.method,
                        declared.path,
                        self._adapt_to_light_node(getattr(self, name), declared, light),
                        declared.response,
                        body=declared.body,
                        media=declared.media,
                        problems=declared.problems,
                        others=declared.others,
                    )

    def _adapt_to_light_node(
        self, handler: Handler, route: Route[Any], light: Light | None
    ) -> Handler:
        if light is None or (route.light or light) == "own":
            return handler

        @wraps(handler)
        async def handle(**parameters: Any) -> Any:
            if (route.light or light) == "refused":
                raise refuse_light(f"{route.method} {route.path}")
            await self._node.refresh_market()
            return await handler(**parameters)

        return handle
