"""Finds the model route that a path means, whichever usual base URL its client was given.

Some clients add `/v1` to the base URL, and others expect it there. So it may be missing or doubled.
"""

import re

from starlette.types import ASGIApp, Receive, Scope, Send

from node.routes.route import ANTHROPIC, MODEL_APIS, OPENAI
from node.routes.table import ROUTES, find_route

_PATH = re.compile(f"({OPENAI}|{ANTHROPIC}|/(?=v1/))(?:v1/){{0,2}}(.+)")
"""Captures the API's prefix, or a bare `/`, and the rest after up to two `v1/`. For example,
`/v1/v1/messages` gives `/` and `messages`.
"""
_MODEL_PATHS = frozenset(path for _, path in ROUTES if path.startswith(MODEL_APIS))


def find_model_path(scope: Scope) -> str | None:
    """The full path of the model route that an HTTP request means, or None if it means none."""
    if (matched := _PATH.fullmatch(scope["path"])) is None:
        return None
    prefix, rest = matched.groups()
    apis = (OPENAI, ANTHROPIC) if prefix == "/" else (prefix,)
    paths = [f"{api}v1/{rest}" for api in apis]
    known = [path for path in paths if path in _MODEL_PATHS or rest.startswith("models/")]
    # POST /v1/models is the node's own route, by which its owner offers models.
    if not known or (prefix == "/" and find_route(scope["method"], scope["path"])):
        return None
    is_anthropic = any(name == b"anthropic-version" for name, _ in scope["headers"])
    # If both APIs have the route, OpenAI's is first and Anthropic's last.
    return known[-1] if is_anthropic else known[0]


class ModelPaths:
    """ASGI middleware that completes these paths, before any rights or limits are looked up."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "http" and (path := find_model_path(scope)):
            scope = {**scope, "path": path}
        await self._app(scope, receive, send)
