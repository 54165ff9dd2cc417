"""CORS for the model routes: lets web pages call them from the origins that a token allows."""

import re

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from node.api.guard import send_problem
from node.grants.book import GrantBook
from node.grants.words import explain_origin
from node.routes.route import MODEL_APIS

_HEADER_NAMES = re.compile(rb"[A-Za-z0-9_, -]{0,4096}")
_PREFLIGHT = [
    (b"access-control-allow-methods", b"GET, POST"),
    (b"access-control-allow-private-network", b"true"),
    (b"access-control-max-age", b"600"),
]


class Origins:
    """ASGI middleware that answers CORS preflight requests, and adds the CORS headers.

    A preflight request has no token, so it passes if any token allows its origin. The guard then
    checks the token of the real request.
    """

    def __init__(self, app: ASGIApp, book: GrantBook) -> None:
        self._app = app
        self._book = book

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        is_model = scope["type"] == "http" and scope["path"].startswith(MODEL_APIS)
        headers = dict(scope["headers"]) if is_model else {}
        if (origin := headers.get(b"origin")) is None:
            await self._app(scope, receive, send)
            return
        is_allowed = self._book.allows_origin(origin.decode("latin-1"))

        async def send_allowed(message: Message) -> None:
            if message["type"] == "http.response.start":
                cors_headers = [
                    (b"access-control-allow-origin", origin),
                    (b"access-control-expose-headers", b"*"),
                    (b"vary", b"origin"),
                ]
                message = {**message, "headers": [*message["headers"], *cors_headers]}
            await send(message)

        if scope["method"] != "OPTIONS":
            await self._app(scope, receive, send_allowed if is_allowed else send)
        elif is_allowed:
            requested_headers = headers.get(b"access-control-request-headers", b"")
            allowed = (
                b"access-control-allow-headers",
                requested_headers if _HEADER_NAMES.fullmatch(requested_headers) else b"",
            )
            start = {
                "type": "http.response.start",
                "status": 204,
                "headers": [*_PREFLIGHT, allowed],
            }
            await send_allowed(start)
            await send({"type": "http.response.body", "body": b""})
        else:
            await send_problem(send, explain_origin())
