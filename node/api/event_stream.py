"""Streams Server-Sent Events from a feed (a source of events) until the client disconnects."""

import math
from collections.abc import Awaitable, Callable
from contextlib import AbstractContextManager

import trio
from starlette.responses import Response
from starlette.types import Message, Receive, Scope, Send

from identity.schema import U63_MAX

HEARTBEAT_S = 15.0
END_S_MAX = 0.5
"""The time allowed for sending the end of a stream to a client that may have stopped reading."""

ReadEvents = Callable[[], Awaitable[bytes]]
"""Waits for the next events and returns them as Server-Sent Events. Cancelling loses none."""


class EventStream(Response):
    """A response that streams events until either side ends it, or `seconds_max` have passed.

    The context manager `feed` is entered for the duration of the stream. Nothing is buffered here
    for a slow client: the feed is read at the client's pace. A client that reads nothing loses its
    connection (`node.api.server.STALLED_MS_MAX`). From its creation until its end, the stream is
    registered in `streams`, which maps its cancel scope to `asker`, the id of the client's token.
    """

    media_type = "text/event-stream"

    def __init__(
        self,
        feed: AbstractContextManager[ReadEvents],
        streams: dict[trio.CancelScope, int],
        asker: int = 0,
        seconds_max: float = math.inf,
    ) -> None:
        super().__init__(headers={"cache-control": "no-store"})
        del self.headers["content-length"]
        self._feed = feed
        self._streams = streams
        self._scope = trio.CancelScope(deadline=trio.current_time() + seconds_max)
        streams[self._scope] = asker

    async def __call__(self, scope: Scope, receive: Receive, send: Send) -> None:
        try:
            with self._scope, self._feed as read:
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._watch, receive)
                    head = {"status": 200, "headers": self.raw_headers}
                    await send({"type": "http.response.start", **head})
                    while True:
                        body = await _read_or_keep_alive(read)
                        await send(_make_body(body, more=True))
            with trio.move_on_after(END_S_MAX):
                await send(_make_body(b"", more=False))
        finally:
            self._streams.pop(self._scope, None)

    async def _watch(self, receive: Receive) -> None:
        while (await receive())["type"] != "http.disconnect":
            pass
        self._scope.cancel()


OpenStream = Callable[[AbstractContextManager[ReadEvents]], EventStream]
"""Makes a stream from a feed. Raises Problem if too many streams are open."""


async def _read_or_keep_alive(read: ReadEvents) -> bytes:
    """The next events, or a comment after HEARTBEAT_S without any."""
    with trio.move_on_after(HEARTBEAT_S):
        return await read()
    return b": still here\n\n"


def _make_body(body: bytes, *, more: bool) -> Message:
    return {"type": "http.response.body", "body": body, "more_body": more}


def parse_position(text: str) -> int | None:
    """Parse a log position from a query or a Last-Event-ID header; None if it is invalid."""
    if text.isascii() and text.isdigit() and len(text) <= 19 and int(text) <= U63_MAX:
        return int(text)
    return None
