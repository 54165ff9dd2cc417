"""Lets clients of MCP up to 2025-11-25 cancel a call at a stateless HTTP server.

Those clients send a notification in another request, which the SDK's stateless server cannot
connect with the call. Later clients close the call's connection.
"""

import json
import secrets
from typing import Any

import anyio
from starlette.datastructures import MutableHeaders
from starlette.requests import ClientDisconnect, Request
from starlette.responses import Response
from starlette.types import ASGIApp, Message, Receive, Scope, Send

_SESSION_HEADER = "mcp-session-id"
_CallKey = tuple[str, str, int | str]
"""The caller's token, its session and the request's id."""


class CancellableCalls:
    """ASGI middleware that ends a tool call when `notifications/cancelled` names it.

    Each client gets a session id, since clients that share a token use the same request ids. No
    session is stored, so an id outlives a restart. The caller limits the size of requests.
    """

    def __init__(self, app: ASGIApp) -> None:
        self._app = app
        self._running: dict[_CallKey, list[anyio.CancelScope]] = {}

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        request = Request(scope, receive)
        try:
            body = await request.body()
        except ClientDisconnect:
            return
        unread: list[Message] = [{"type": "http.request", "body": body}]

        async def replay() -> Message:
            return unread.pop() if unread else await receive()

        async def send_with_session(message: Message) -> None:
            if message["type"] == "http.response.start":
                MutableHeaders(scope=message)[_SESSION_HEADER] = secrets.token_hex(16)
            await send(message)

        caller = request.headers.get("authorization", ""), request.headers.get(_SESSION_HEADER, "")
        match _parse(body):
            case {"method": "initialize"}:
                await self._app(scope, replay, send_with_session)
            case {"method": "tools/call", "id": int() | str() as number}:
                await self._call((*caller, number), scope, replay, send)
            case {"method": "notifications/cancelled", "params": {"requestId": int() | str() as n}}:
                calls = self._running.get((*caller, n), [])
                if len(calls) == 1:  # clients that send no session id cannot be told apart
                    calls[0].cancel()
                await self._app(scope, replay, send)
            case _:
                await self._app(scope, replay, send)

    async def _call(self, key: _CallKey, scope: Scope, receive: Receive, send: Send) -> None:
        last: Message | None = None

        async def send_and_record(message: Message) -> None:
            nonlocal last
            with anyio.CancelScope(shield=message["type"] == "http.response.start"):
                await send(message)
                last = message

        calls = self._running.setdefault(key, [])
        with anyio.CancelScope() as call:
            calls.append(call)
            try:
                await self._app(scope, receive, send_and_record)
            finally:
                calls.remove(call)
                if not calls:
                    del self._running[key]
        if not call.cancelled_caught:
            return
        # A cancelled call gets no result: its stream just ends.
        if last is None:
            await Response(media_type="text/event-stream")(scope, receive, send)
        elif last["type"] == "http.response.start" or last.get("more_body"):
            await send({"type": "http.response.body", "body": b""})


def _parse(body: bytes) -> Any:
    try:
        return json.loads(body)
    except (ValueError, RecursionError):  # the SDK answers with the error
        return None
