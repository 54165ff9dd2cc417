"""Adapts the node's OpenAI-compatible and Anthropic-compatible routes to those APIs' clients.

Errors are rewritten into each API's own format.
"""

import json

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from node.models.errors import describe_error, wrap_error
from node.problem import Problem
from node.routes.route import MODEL_APIS

_PROBLEM = (b"content-type", b"application/problem+json")


class ModelErrors:
    """ASGI middleware that rewrites the errors of these routes.

    It wraps the access checks (`guard.py`), so that their rejections are rewritten, too.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or not scope["path"].startswith(MODEL_APIS):
            await self._app(scope, receive, send)
            return
        error_start: Message | None = None

        async def rewrite(message: Message) -> None:
            nonlocal error_start
            if message["type"] == "http.response.start" and _PROBLEM in message["headers"]:
                error_start = message
            elif error_start is None:
                await send(message)
            else:
                problem = Problem.from_document(json.loads(message["body"]), error_start["status"])
                status, error = describe_error(problem)
                headers = [
                    (name, value)
                    for name, value in error_start["headers"]
                    if not name.startswith(b"content-")
                ]
                body = json.dumps(wrap_error(scope["path"], status, error)).encode()
                headers.append((b"content-type", b"application/json"))
                headers.append((b"content-length", b"%d" % len(body)))
                if error["code"] == "insufficient_quota":
                    headers.append((b"x-should-retry", b"false"))
                await send({**error_start, "status": status, "headers": headers})
                await send({**message, "body": body})

        await self._app(scope, receive, rewrite)
