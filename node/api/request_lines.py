"""The node's end of request lines: WebSockets on which a client has many requests under way.

`econode.client.request_line` is the client's end, and has the format. Each request passes the same
guard as one by HTTP, so tokens, limits and idempotency keys apply to each.
"""

from contextlib import suppress
from urllib.parse import unquote

import msgspec
import trio
from starlette.types import ASGIApp, Message, Receive, Scope, Send

from econode.client.request_line import (
    CANCEL,
    END,
    PART,
    PATH,
    REQUEST,
    SUBPROTOCOL,
    encode_frame,
    join_frames,
    pop_frames,
)
from node.api.guard import Guard, send_problem
from node.api.relay import HANG_UP
from node.problem import Problem
from node.routes.table import find_route

PART_BYTES = 128 * 1024
_SHORT_BYTES = 4_096
"""A response up to this size goes ahead of the long ones that wait."""
_FORWARDED_HEADERS = frozenset({b"host", b"authorization"})
_decode_head = msgspec.json.Decoder(tuple[str, str, dict[str, str]]).decode


def read_request(opening: Scope, data: bytes) -> tuple[Scope, bytes]:
    """The scope and content of a request on the line that `opening` has opened. Raises
    ValueError."""
    head, _, content = data.partition(b"\n")
    method, target, given = _decode_head(head)
    raw_path, _, query = target.partition("?")
    path = unquote(raw_path)
    headers = [(name.lower().encode(), value.encode()) for name, value in given.items()]
    headers += (*opening["headers"], (b"content-length", b"%d" % len(content)))
    scope = {**opening, "method": method, "path": path, "headers": headers}
    scope["raw_path"], scope["query_string"] = raw_path.encode(), query.encode()
    return scope, content


class RequestLines:
    """ASGI middleware that serves request lines, and passes all other requests to `app`."""

    def __init__(self, app: ASGIApp, guard: Guard, idle_s_max: float) -> None:
        self._app = app
        self._guard = guard
        self._idle_s_max = idle_s_max

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        if (opening := self._admit(scope)) is None:
            await self._app(scope, receive, send)
            return
        await receive()
        await send({"type": "websocket.accept", "subprotocol": SUBPROTOCOL})
        await _Line(opening, self._guard, send).serve(receive, self._idle_s_max)
        await send({"type": "websocket.close"})

    def _admit(self, scope: Scope) -> Scope | None:
        """What the requests on this line have in common; None if it is no line, or not allowed."""
        if SUBPROTOCOL not in scope.get("subprotocols", ()) or scope["path"] != PATH:
            return None
        headers = [(name, value) for name, value in scope["headers"] if name in _FORWARDED_HEADERS]
        opening = {**scope, "type": "http", "method": "GET", "scheme": "http", "headers": headers}
        try:
            self._guard.admit(opening)
        except Problem:
            return None
        return opening


class _Line:
    def __init__(self, opening: Scope, app: ASGIApp, send: Send) -> None:
        self._opening = opening
        self._app = app
        self._send = send
        self._hang_ups: dict[int, trio.CancelScope] = {}
        """By number, the requests under way."""
        self._unsent: list[bytes] = []
        self._unsent_bytes = 0
        self._writer = trio.lowlevel.ParkingLot()
        self._room = trio.lowlevel.ParkingLot()
        """The tasks that wait until the writer has taken the unsent frames."""
        self._was_used = False

    async def serve(self, receive: Receive, idle_s_max: float) -> None:
        async with trio.open_nursery() as helpers:
            reading = trio.CancelScope()
            helpers.start_soon(self._write)
            helpers.start_soon(self._end_when_idle, reading, idle_s_max)
            async with trio.open_nursery() as requests:
                with reading, suppress(ValueError):  # a client that breaks the format is cut off
                    while data := (await receive()).get("bytes"):
                        await self._handle_message(bytearray(data), requests)
                # As by HTTP, only some handlers stop when their client has gone.
                for hang_up in self._hang_ups.values():
                    hang_up.cancel()
            helpers.cancel_scope.cancel()

    async def _end_when_idle(self, reading: trio.CancelScope, idle_s_max: float) -> None:
        while True:
            self._was_used = bool(self._hang_ups)
            await trio.sleep(idle_s_max)
            if not self._was_used:
                reading.cancel()

    async def _handle_message(self, unread: bytearray, requests: trio.Nursery) -> None:
        """Raises ValueError."""
        self._was_used = True
        await self._wait_for_room()
        for kind, number, body in pop_frames(unread):
            if kind == REQUEST and number not in self._hang_ups:
                scope, content = read_request(self._opening, body)
                scope[HANG_UP] = self._hang_ups[number] = trio.CancelScope()
                requests.start_soon(self._answer, number, scope, content)
            elif kind != CANCEL:
                raise ValueError(f"an unexpected frame {kind!r} for the request {number}")
            elif hang_up := self._hang_ups.get(number):
                hang_up.cancel()
        if unread:
            raise ValueError("a message ends within a frame")

    async def _answer(self, number: int, scope: Scope, content: bytes) -> None:
        unread = [content]
        head = b""

        async def receive() -> Message:
            if unread:
                return {"type": "http.request", "body": unread.pop()}
            return {"type": "http.disconnect"}

        async def send(message: Message) -> None:
            nonlocal head
            if message["type"] == "http.response.start":
                headers = {name.decode(): value.decode() for name, value in message["headers"]}
                head = msgspec.json.encode((message["status"], headers)) + b"\n"
                return
            body = message.get("body", b"")
            for start in range(0, len(body) or 1, PART_BYTES):
                if start or len(body) > _SHORT_BYTES:
                    await self._wait_for_room()
                is_last = start + PART_BYTES >= len(body) and not message.get("more_body")
                part, head = head + body[start : start + PART_BYTES], b""
                self._queue(encode_frame(END if is_last else PART, number, part))

        try:
            if (route := find_route(scope["method"], scope["path"])) and route.is_frequent:
                await self._app(scope, receive, send)
            else:
                detail = f"a request line does not carry {scope['method']} {scope['path']:.200}"
                await send_problem(send, Problem("not-found", detail, status=404))
        finally:
            del self._hang_ups[number]

    async def _wait_for_room(self) -> None:
        """A client that reads nothing must not fill the node's memory."""
        while self._unsent_bytes >= PART_BYTES:
            await self._room.park()

    def _queue(self, frame: bytes) -> None:
        self._unsent.append(frame)
        self._unsent_bytes += len(frame)
        self._writer.unpark()

    async def _write(self) -> None:
        while True:
            if not self._unsent:
                await self._writer.park()
            frames, self._unsent, self._unsent_bytes = self._unsent, [], 0
            self._room.unpark_all()
            for message in join_frames(frames):
                await self._send({"type": "websocket.send", "bytes": message})
