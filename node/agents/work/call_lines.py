"""Sends calls to the owner's serving programs (`econode serve`) over persistent connections.

Such a connection is a "line". An HTTP request for each call would cost more than the rest of the
call. The other end is `econode.agents.call_line`.
"""

import secrets
import select
from base64 import b64encode
from itertools import count
from urllib.parse import unquote, urlsplit

import trio

from econode.agents.call_line import LENGTH_BYTES, PATH, PROTOCOL, make_frame, name_call
from econode.agents.calling import RunFailed, make_output_failure
from econode.agents.runs import HIRER_HEADER
from node.agents.work.context import Emit
from node.agents.work.hirers import Hirers
from node.agents.work.services import read_reply
from node.text.causes import name_cause

_HEAD_BYTES_MAX = 16_384
_FAILURE_BYTES_MAX = 65_536


class _Line:
    """One persistent connection to a program. Methods raise trio.BrokenResourceError."""

    def __init__(self, stream: trio.SocketStream) -> None:
        self.stream = stream
        self.name = f"line-{secrets.token_hex(8)}"
        self.numbers = count()
        self._unread = bytearray()

    async def upgrade(self, credentials: str) -> bool:
        """Switch from HTTP to the line protocol; False if the program does not support it."""
        headers = f"Host: 127.0.0.1\r\nConnection: Upgrade\r\nUpgrade: {PROTOCOL}\r\n"
        headers += f"{HIRER_HEADER}: {self.name}\r\n"
        headers += f"Authorization: Basic {b64encode(credentials.encode()).decode()}\r\n"
        await self.stream.send_all(f"GET {PATH} HTTP/1.1\r\n{headers}\r\n".encode())
        while b"\r\n\r\n" not in self._unread and len(self._unread) < _HEAD_BYTES_MAX:
            await self._receive()
        status = self._unread.split()[1:2]
        self._unread.clear()
        return status == [b"101"]

    def is_reusable(self) -> bool:
        """Whether the line can be reused: the program has neither closed it nor sent
        unasked data.
        """
        poll = select.poll()
        poll.register(self.stream.socket, select.POLLIN)
        return not self._unread and not poll.poll(0)

    async def call(self, data: bytes, bytes_max: int, emit: Emit) -> bytes | RunFailed:
        """Make one call. Raises RunFailed or ValueError if the line cannot be used again."""
        await self.stream.send_all(make_frame(data))
        output = bytearray()
        while True:
            size = int.from_bytes(await self._read(LENGTH_BYTES))
            if size > bytes_max + _FAILURE_BYTES_MAX:
                raise make_output_failure(None, bytes_max)
            reply = await self._read(size)
            if reply[:1] != b"p":  # the final reply, rather than a piece of output
                rest = read_reply(reply, bytes_max)
                return b"".join((output, rest)) if isinstance(rest, bytes) else rest
            output += reply[1:]
            if len(output) > bytes_max:
                raise make_output_failure(None, bytes_max)
            await emit(reply[1:])

    async def _read(self, size: int) -> bytes:
        while len(self._unread) < size:
            await self._receive()
        data = bytes(memoryview(self._unread)[:size])
        del self._unread[:size]
        return data

    async def _receive(self) -> None:
        if not (chunk := await self.stream.receive_some()):
            raise trio.BrokenResourceError
        self._unread += chunk


class CallLines:
    """The lines to the program at `url`: at most one for each call that it runs at a time."""

    def __init__(self, url: str, hirers: Hirers) -> None:
        self.url = url
        self._hirers = hirers
        self._idle: list[_Line] = []
        self._supports_lines = True
        self._is_closed = False

    async def call(self, data: bytes, bytes_max: int, emit: Emit) -> bytes | None:
        """The result, or None if the program takes only HTTP requests. Raises RunFailed."""
        line = self._take_idle() or await self._open()
        if line is None:
            return None
        outcome = None
        try:
            with self._hirers.running(name_call(line.name, next(line.numbers))):
                if isinstance(outcome := await line.call(data, bytes_max, emit), RunFailed):
                    raise outcome
        except trio.BrokenResourceError, ValueError:
            raise RunFailed("crashed", "the program ended in the middle of the call") from None
        finally:
            if outcome is None or self._is_closed:
                line.stream.socket.close()
            else:
                self._idle.append(line)
        return outcome

    def close(self) -> None:
        """Close the idle lines. Calls under way finish first."""
        self._is_closed = True
        while self._idle:
            self._idle.pop().stream.socket.close()

    def _take_idle(self) -> _Line | None:
        while self._idle:
            if (line := self._idle.pop()).is_reusable():
                return line
            line.stream.socket.close()
        return None

    async def _open(self) -> _Line | None:
        if not self._supports_lines:
            return None
        url = urlsplit(self.url)
        line = None
        is_open = False
        try:
            line = _Line(await trio.open_tcp_stream(url.hostname or "", url.port or 80))
            credentials, _, _ = url.netloc.rpartition("@")
            is_open = await line.upgrade(unquote(credentials))
            self._supports_lines = is_open
        except (OSError, trio.BrokenResourceError) as error:
            raise RunFailed("unreachable", name_cause(error), is_passing=True) from None
        finally:
            if line is not None and not is_open:
                line.stream.socket.close()
        return line if is_open else None
