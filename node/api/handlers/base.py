"""The base class of route handlers, and the decorator that ties a method to its route."""

from collections.abc import Callable
from typing import Any, TypeVar

from node.api.contract import AddRoute
from node.api.event_stream import OpenStream
from node.api.node_service import NodeService
from node.routes.route import Route

F = TypeVar("F", bound=Callable[..., Any])


def handles(route: Route[Any]) -> Callable[[F], F]:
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

    def add(self, route: AddRoute) -> None:
        """Register each method that `handles` marked."""
        for base in type(self).__mro__:
            for name, method in vars(base).items():
                declared = getattr(method, "route", None)
                if isinstance(declared, Route):
                    route(
                        declared.method,
                        declared.path,
                        getattr(self, name),
                        declared.response,
                        body=declared.body,
                        media=declared.media,
                        problems=declared.problems,
                        others=declared.others,
                    )
