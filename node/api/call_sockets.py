"""The node's end of call sockets: WebSockets on which a client sends one call after another.

A call is a request that goes straight to a seller, without the committee;
`econode.client.call_socket` is the client's end. Each message becomes an HTTP request that passes
the access checks (`guard.py`) like any other, so tokens, limits and idempotency keys apply to each
call.
"""

import json
from collections.abc import Callable

import trio
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from econode.client.call_socket import SUBPROTOCOL
from node.problem import Problem
from node.routes.route import RUN
from node.schemas.answer import KEY_HEADER

_FORWARDED_HEADERS = frozenset({b"host", b"authorization"})
_IDEMPOTENCY_HEADER = KEY_HEADER.lower().encode()


class CallSockets:
    """ASGI middleware that serves call sockets, and passes all other requests to `app`.

    `admit` raises Problem for a request that is not allowed; the socket is then refused.
    """

    def __init__(self, app: ASGIApp, admit: Callable[[Scope], object], idle_s_max: float) -> None:
        self._app = app
        self._admit = admit
        self._idle_s_max = idle_s_max

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if (request := self._admit_socket(scope)) is None:
            await self._app(scope, receive, send)
            return
        await receive()
        await send({"type": "websocket.accept", "subprotocol": SUBPROTOCOL})
        while data := await self._receive_message(receive):
            if (response := await self._run_as_request(request, data, receive)) is None:
                break
            await send({"type": "websocket.send", "bytes": response})
        await send({"type": "websocket.close"})

    def _admit_socket(self, scope: Scope) -> Scope | None:
        """The HTTP scope that each call on this socket gets; None if it is not a call socket."""
        if SUBPROTOCOL not in scope.get("subprotocols", ()) or not scope["path"].startswith(RUN):
            return None
        headers = [(name, value) for name, value in scope["headers"] if name in _FORWARDED_HEADERS]
        request = {**scope, "type": "http", "method": "POST", "scheme": "http", "headers": headers}
        try:
            self._admit(request)
        except Problem:
            return None
        if b"by=call" in scope["query_string"].split(b"&"):
            return request
        return None

    async def _receive_message(self, receive: Receive) -> bytes | None:
        with trio.move_on_after(self._idle_s_max):
            return (await receive()).get("bytes")
        return None

    async def _run_as_request(self, request: Scope, data: bytes, receive: Receive) -> bytes | None:
        """Run one message as an HTTP request, and return the encoded response.

        Returns None if the client disconnected, or sent another message before the response.
        """
        key, _, body = data.partition(b"\n")
        headers = [
            *request["headers"],
            (_IDEMPOTENCY_HEADER, key),
            (b"content-length", b"%d" % len(body)),
        ]
        unread = [body]
        parts = list[bytes]()
        has_disconnected = False

        async def receive_request() -> Message:
            nonlocal has_disconnected
            if unread:
                return {"type": "http.request", "body": unread.pop()}
            if not has_disconnected:
                await receive()
                has_disconnected = True
            return {"type": "http.disconnect"}

        async def collect(message: Message) -> None:
            if message["type"] == "http.response.start":
                response_headers = {
                    name.decode(): value.decode() for name, value in message["headers"]
                }
                parts.append(json.dumps([message["status"], response_headers]).encode() + b"\n")
            else:
                parts.append(message.get("body", b""))

        await self._app({**request, "headers": headers}, receive_request, collect)
        return None if has_disconnected else b"".join(parts)
