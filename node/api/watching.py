"""Serves the monitoring port: health, readiness and Prometheus metrics, without a token.

No other route is served there, so this port may be exposed where the API must not be.
"""

import trio
from starlette.types import ASGIApp, Receive, Scope, Send

from node.api.guard import send_problem
from node.problem import Problem

PATHS = ("/health", "/metrics", "/ready")
AT_ONCE_MAX = 16
"""The most requests that are served at once; further ones wait."""


class Watching:
    """ASGI application that forwards GET and HEAD requests for `PATHS` to `app`, and no others."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._limiter = trio.CapacityLimiter(AT_ONCE_MAX)

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] == "websocket":
            await send({"type": "websocket.close"})
        elif scope["path"] not in PATHS:
            remedy = f"this port serves only {', '.join(PATHS)}; the API has its own port"
            await send_problem(
                send,
                Problem(
                    "not-found",
                    "the node's monitoring port does not serve this path",
                    remedy=remedy,
                    status=404,
                ),
            )
        elif scope["method"] not in ("GET", "HEAD"):
            await send_problem(send, Problem("read-only", "this port accepts only GET", status=405))
        else:
            async with self._limiter:
                await self._app(scope, receive, send)
