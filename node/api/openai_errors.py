"""Gives the failures of the OpenAI-compatible routes the form that its clients expect."""

import json
from typing import Any

from starlette.types import ASGIApp, Message, Receive, Scope, Send

from node.problem import Problem
from node.routes.route import OPENAI

_STATUSES = {"limit-reached": 429, "insufficient-credits": 429, "input-rejected": 400}
_CODES = {
    "limit-reached": "insufficient_quota",
    "insufficient-credits": "insufficient_quota",
    "too-many-requests": "rate_limit_exceeded",
    "unauthorised": "invalid_api_key",
}
_TYPES = {401: "authentication_error", 403: "permission_error", 429: "rate_limit_error"}


def describe_error(problem: Problem) -> tuple[int, dict[str, Any]]:
    """The status and the body of a failure."""
    status = _STATUSES.get(problem.type, problem.status)
    usual = "server_error" if status >= 500 else "invalid_request_error"
    error = {
        "message": "; ".join(filter(None, (problem.detail.rstrip("."), problem.remedy))),
        "type": _TYPES.get(status, usual),
        "param": problem.where or None if problem.status in (400, 404) else None,
        "code": _CODES.get(problem.type, problem.type.replace("-", "_")),
    }
    return status, {"error": error}


class OpenAiErrors:
    """ASGI middleware around the guard: rewrites each problem under OPENAI."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http" or not scope["path"].startswith(OPENAI):
            await self._app(scope, receive, send)
            return
        held: Message | None = None

        async def rewrite(message: Message) -> None:
            nonlocal held
            if message["type"] == "http.response.start" and message["status"] >= 400:
                held = message
            elif held is None:
                await send(message)
            else:
                problem = Problem.from_document(json.loads(message["body"]), held["status"])
                status, document = describe_error(problem)
                headers = [each for each in held["headers"] if not each[0].startswith(b"content-")]
                body = json.dumps(document).encode()
                headers.append((b"content-type", b"application/json"))
                headers.append((b"content-length", b"%d" % len(body)))
                if document["error"]["code"] == "insufficient_quota":
                    headers.append((b"x-should-retry", b"false"))
                await send({**held, "status": status, "headers": headers})
                await send({**message, "body": body})

        await self._app(scope, receive, rewrite)
