"""Finds redirects for URLs that are nearly right, such as those with a trailing slash.

Redirects are relative to the requested URL: a proxy may have removed a path prefix, and neither the
proxy nor the Host header is trusted to give the node's own address.
"""

from fastapi import Request
from starlette.routing import Match

_DASHBOARD_REDIRECTS = {"/dashboard": "./", "/dashboard/": "../"}


def find_methods(request: Request, path: str) -> set[str]:
    """The HTTP methods that the routes at `path` accept."""
    scope = {**request.scope, "path": path}
    methods: set[str] = set()
    for route in request.app.routes:
        if route.matches(scope)[0] != Match.NONE:
            methods |= route.methods
    return methods | ({"HEAD"} if "GET" in methods else set())


def find_nearby(request: Request) -> str | None:
    """A relative URL of the route that the request probably meant; None if there is none."""
    path = request.scope["path"]
    if path in _DASHBOARD_REDIRECTS:
        return _DASHBOARD_REDIRECTS[path]
    stripped = path.rstrip("/")
    if stripped == path or not find_methods(request, stripped):
        return None
    depth = len(path) - len(stripped)
    name = request.scope["raw_path"].decode("ascii").rstrip("/").rpartition("/")[2]
    query = request.scope["query_string"].decode("latin-1")
    return "../" * depth + name + (f"?{query}" if query else "")
