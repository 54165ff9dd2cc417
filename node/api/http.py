"""HTTP rules that apply to every response of the local API.

HEAD works wherever GET does. Headers forbid caching, unless the route says otherwise, and forbid
proxies to buffer event streams. A connection stays open for the next request, unless the response
has `Connection: close`.
"""

import trio
from starlette.datastructures import MutableHeaders
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from node.api.contract import EVENTS

REST_BYTES_MAX = 64 * 1024
REST_S_MAX = 1.0
"""Limits on draining a body that no handler read, such as that of a request without a token."""


class BodyTracker:
    """Tracks whether a request's body has been read to its end.

    Otherwise the server closes the connection without notice, and the client's next request would
    get no response.
    """

    def __init__(self, scope: Scope, receive: Receive) -> None:
        self._receive = receive
        headers = {bytes(name).lower(): value for name, value in scope["headers"]}
        self._is_read = headers.keys().isdisjoint((b"content-length", b"transfer-encoding"))
        length = headers.get(b"content-length", b"")
        self._is_large = length.isdigit() and int(length) > REST_BYTES_MAX

    async def receive(self) -> Message:
        message = await self._receive()
        if not message.get("more_body", False):
            self._is_read = True
        return message

    async def finish(self) -> bool:
        """Drain the rest of the body, if it is small. Returns False if some remains unread."""
        size = 0
        with trio.move_on_after(REST_S_MAX):
            while not (self._is_read or self._is_large) and size <= REST_BYTES_MAX:
                size += len((await self.receive()).get("body", b""))
        return self._is_read


class _Ending:
    """Holds back the message `http.disconnect` while a response's last piece is being sent.

    Hypercorn queues that message during the last `send`, before it closes the connection. A stream
    that stops on a disconnect would cancel the closing, which is the only end of a stream in
    HTTP/1.0, the default of nginx.
    """

    def __init__(self, receive: Receive, send: Send) -> None:
        self._receive = receive
        self._send = send
        self._sent: trio.Event | None = None

    async def receive(self) -> Message:
        message = await self._receive()
        if message["type"] == "http.disconnect" and self._sent is not None:
            await self._sent.wait()
        return message

    async def send(self, message: Message) -> None:
        if message["type"] != "http.response.body" or message.get("more_body", False):
            await self._send(message)
            return
        self._sent = trio.Event()
        try:
            await self._send(message)
        finally:
            self._sent.set()


class HttpRules:
    """ASGI middleware that applies this module's rules to every HTTP response of `app`."""

    def __init__(self, app: ASGIApp) -> None:
        self._app = app

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if scope["type"] != "http":
            await self._app(scope, receive, send)
            return
        is_head = scope["method"] == "HEAD"
        ending = _Ending(receive, send)
        body = BodyTracker(scope, ending.receive)

        async def send_head(message: Message) -> None:
            """Send the GET response without its body.

            Ending the response also ends an event stream.
            """
            if message["type"] == "http.response.start":
                await ending.send(message)
                await ending.send({"type": "http.response.body", "body": b""})

        async def send_with_headers(message: Message) -> None:
            if message["type"] == "http.response.start":
                headers = _add_default_headers(message)
                if not await body.finish():
                    headers.append((b"connection", b"close"))
                message = {**message, "headers": headers}
            await (send_head if is_head else ending.send)(message)

        if is_head:
            scope = {**scope, "method": "GET"}
        await self._app(scope, body.receive, send_with_headers)


def _add_default_headers(message: Message) -> list[tuple[bytes, bytes]]:
    headers = MutableHeaders(raw=list(message["headers"]))
    headers.setdefault("cache-control", "no-store")
    headers.setdefault("x-content-type-options", "nosniff")
    if headers.get("content-type", "").startswith(EVENTS):
        headers["cache-control"] = "no-store, no-transform"  # compression would delay it
        headers["x-accel-buffering"] = "no"  # nginx
    return headers.raw
