"""All routes of the local API, collected from the core's and the features' declarations."""

import re
from functools import lru_cache
from typing import Any

from node.feature_list import import_from_features
from node.routes import core
from node.routes.route import JSON_BYTES_MAX, Right, Route


def _collect() -> dict[tuple[str, str], Route[Any]]:
    routes: dict[tuple[str, str], Route[Any]] = {}
    for module in (core, *import_from_features("routes")):
        for route in vars(module).values():
            if isinstance(route, Route):
                first = routes.setdefault((route.method, route.path), route)
                if first is not route:
                    raise ValueError(f"the route {route.method} {route.path} is declared twice")
    return routes


def _compile(path: str) -> re.Pattern[str]:
    parts = ("[^/]+" if part.startswith("{") else re.escape(part) for part in path.split("/"))
    return re.compile("/".join(parts))


ROUTES = _collect()
"""All routes, by method and path."""
_PARAMETERISED = [(_compile(route.path), route) for route in ROUTES.values() if "{" in route.path]
_CUSTOM_BODY_LIMITS = [
    (_compile(route.path), route.body_bytes_max)
    for route in ROUTES.values()
    if route.body_bytes_max != JSON_BYTES_MAX
]


def get_right(method: str, path: str) -> Right:
    """The access right that the route with this method and declared path needs.

    Raises KeyError if there is no such route.
    """
    return ROUTES[method, path].right


@lru_cache(256)
def find_route(method: str, path: str) -> Route[Any] | None:
    """The route that a request to this path reaches, if any."""
    if exact := ROUTES.get((method, path)):
        return exact
    for pattern, route in _PARAMETERISED:
        if route.method == method and pattern.fullmatch(path):
            return route
    return None


@lru_cache(256)
def compute_body_bytes_max(method: str, path: str) -> int:
    """The largest body of a request to this path; the server reads nothing beyond it."""
    if method in ("GET", "HEAD", "DELETE", "OPTIONS"):
        return 0
    limits = (limit for pattern, limit in _CUSTOM_BODY_LIMITS if pattern.fullmatch(path))
    return max(limits, default=JSON_BYTES_MAX)
