"""The client's end of a request line: one WebSocket that carries many requests to the API at once.

An HTTP request for each call would cost the client and the node more time than the call itself.

Each message holds whole frames. A frame is `FRAME` and a body. The client sends `REQUEST`, whose
body is the JSON of `[method, target, headers]`, a line feed and the content; and `CANCEL`, which
stands for hanging up. The node's response is the JSON of `[status, headers]`, a line feed and the
content, in any number of frames `PART` and one `END`. So a large one holds up no other.
"""

import json
import struct
import threading
import time
from collections import OrderedDict
from collections.abc import Callable, Iterable, Iterator, Mapping
from dataclasses import dataclass, field
from functools import lru_cache
from itertools import count
from typing import Any
from urllib.parse import urlencode

from econode.client.wakers import Waker, make_waker, wake_all
from econode.client.websocket import MESSAGE_BYTES_MAX, SharedSocket, Upgraded
from econode.errors import Error, NotRunning

PATH = "/v1/requests"
SUBPROTOCOL = "econode-requests"
FRAME = struct.Struct(">cQI")
"""A frame's header: its kind, the number of its request, and the size of its body."""
REQUEST, CANCEL, PART, END = b"r", b"c", b"p", b"e"
CALLS_MAX, OTHERS_MAX = 512, 64
"""The most calls, and the most other requests, that a line has under way."""
_UNACKNOWLEDGED_MS_MAX = 30_000
"""A connection to another machine may have died unnoticed, as while this one slept."""

Frame = tuple[bytes, int, bytes]
Response = tuple[int, bytes, dict[str, str]]


def encode_frame(kind: bytes, number: int, body: bytes = b"") -> bytes:
    return FRAME.pack(kind, number, len(body)) + body


def pop_frames(unread: bytearray) -> list[Frame]:
    """Remove and return the whole frames at the start of `unread`."""
    frames, start = [], 0
    while len(unread) >= (body_start := start + FRAME.size):
        kind, number, size = FRAME.unpack_from(unread, start)
        if len(unread) < body_start + size:
            break
        start = body_start + size
        frames.append((kind, number, bytes(unread[body_start:start])))
    del unread[:start]
    return frames


def join_frames(frames: Iterable[bytes]) -> Iterator[bytes]:
    """Yield the frames in as few messages as their order allows."""
    message: list[bytes] = []
    size = 0
    for frame in frames:
        if (size := size + len(frame)) > MESSAGE_BYTES_MAX:
            yield b"".join(message)
            message, size = [], len(frame)
        message.append(frame)
    if message:
        yield b"".join(message)


def encode_request(
    method: str, path: str, params: Mapping[str, Any], headers: Mapping[str, str], content: bytes
) -> bytes | None:
    """The body of a `REQUEST`; None if it does not fit into a message."""
    query = _encode_query(*((name, str(x)) for name, x in params.items() if x is not None))
    head = json.dumps([method, f"{path}?{query}", headers]).encode()
    fits = FRAME.size + len(head) + len(content) < MESSAGE_BYTES_MAX
    return b"\n".join((head, content)) if fits else None


@lru_cache(64)
def _encode_query(*pairs: tuple[str, str]) -> str:
    return urlencode(pairs)


def decode_response(data: bytes) -> Response:
    """Raises ConnectionError."""
    head, _, content = data.partition(b"\n")
    try:
        status, headers = json.loads(head.decode())
        return int(status), content, dict(headers)
    except (ValueError, TypeError, OverflowError, RecursionError):
        raise ConnectionError("expected a status and headers") from None


@dataclass(slots=True)
class _Lane:
    """The requests of one kind. The node refuses too many at once, so further ones wait here."""

    free: int
    held: OrderedDict[int, bytes] = field(default_factory=OrderedDict)


@dataclass(slots=True)
class _Asked:
    waker: Waker
    lane: _Lane
    parts: list[bytes] = field(default_factory=list)
    is_answered: bool = False


class RequestLine:
    """Sends requests from any thread or task. The first one has a background thread `connect`, and
    read the responses.

    Attributes:
        ended_s: When the line has ended, by the monotonic clock.
        has_failed: Whether it was refused, or broke before its first response.
    """

    def __init__(self, connect: Callable[[], Upgraded | None]) -> None:
        self._connect = connect
        self._lock = threading.Lock()
        self._socket: SharedSocket | None = None
        self._asked: dict[int, _Asked] = {}
        self._lanes = {True: _Lane(CALLS_MAX), False: _Lane(OTHERS_MAX)}
        self._unsent: list[bytes] = []
        self._numbers = count()
        self._has_begun = self._has_answered = self._is_closing = False
        self.has_failed = False
        self.ended_s: float | None = None

    async def ask(
        self, request: bytes, timeout_s: float, *, is_call: bool, is_async: bool
    ) -> Response | None:
        """The response; None if the line cannot send the request. Raises ConnectionError, or
        TimeoutError if no part of the response comes for `timeout_s`."""
        asked = _Asked(make_waker(is_async), self._lanes[is_call])
        with self._lock:
            if self.ended_s is not None or not self._begin():
                return None
            self._asked[number := next(self._numbers)] = asked
            asked.lane.held[number] = encode_frame(REQUEST, number, request)
            self._release(asked.lane)
            is_alone, is_first = len(self._asked) == 1, len(self._unsent) == 1
        try:
            if is_alone or not is_async:
                self._flush()
            elif is_first:  # the tasks that are ready beside this one share its message
                asked.waker.when_idle(self._flush)
            await self._wait(number, asked, timeout_s, is_async)
        finally:
            if not asked.is_answered:
                self._cancel(number)
        if asked.is_answered:
            return decode_response(b"".join(asked.parts))
        if self.ended_s is None:
            if not self._asked:  # the connection may be dead
                self.close()
            raise TimeoutError
        if self._socket is None:
            return None
        raise ConnectionError("the connection was closed")

    async def _wait(self, number: int, asked: _Asked, timeout_s: float, is_async: bool) -> None:
        parts = 0
        while True:
            was_held = number in asked.lane.held
            await asked.waker.wait(timeout_s)
            with self._lock:
                if number not in self._asked or not (was_held or len(asked.parts) > parts):
                    return
                parts, asked.waker = len(asked.parts), make_waker(is_async)

    def _release(self, lane: _Lane) -> None:
        while lane.free and lane.held:
            lane.free -= 1
            self._unsent.append(lane.held.popitem(last=False)[1])

    def _end(self, number: int) -> _Asked:
        asked = self._asked.pop(number)
        if asked.lane.held.pop(number, None) is None:
            asked.lane.free += 1
            self._release(asked.lane)
        return asked

    def close(self) -> None:
        self._is_closing = True
        if self._socket is not None:
            self._socket.hang_up()

    def _begin(self) -> bool:
        if not self._has_begun:
            try:
                _start_thread(self._run)
            except RuntimeError:  # Python is exiting, and the request must still be sent
                return False
            self._has_begun = True
        return True

    def _cancel(self, number: int) -> None:
        with self._lock:
            if asked := self._asked.get(number):
                if number not in asked.lane.held:
                    self._unsent.append(encode_frame(CANCEL, number))
                self._end(number)
        self._flush()

    def _flush(self) -> None:
        with self._lock:
            if self._socket is not None and self._unsent:
                frames, self._unsent = self._unsent, []
                self._socket.write(join_frames(frames))

    def _run(self) -> None:
        try:
            if (connection := self._connect()) is None:
                self.has_failed = True
                return
            self._socket = SharedSocket(connection, _start_thread)
            self._socket.limit_silence(_UNACKNOWLEDGED_MS_MAX)
            if not self._is_closing:
                self._flush()
                self._read(self._socket)
            self.has_failed = bool(self._asked) and not self._has_answered
        except Error as error:  # each request then goes by HTTP, and gets its own error
            self.has_failed = not isinstance(error, NotRunning)
        finally:
            with self._lock:
                self.ended_s = time.monotonic()
                lost, self._asked = self._asked, {}
            if self._socket is not None:
                self._socket.close()
            wake_all(asked.waker for asked in lost.values())

    def _read(self, socket: SharedSocket) -> None:
        unread = bytearray()
        for payload in socket.read():
            unread += payload
            answered = []
            with self._lock:
                for kind, number, body in pop_frames(unread):
                    self._has_answered = True
                    if (asked := self._asked.get(number)) is not None:
                        asked.parts.append(body)
                        if kind == END:
                            asked.is_answered = True
                            answered.append(self._end(number).waker)
            wake_all(answered)
            self._flush()


def _start_thread(work: Callable[[], None]) -> None:
    threading.Thread(target=work, name="econode-line", daemon=True).start()
