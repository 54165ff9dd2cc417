"""Carries a connection in binary WebSocket messages, for networks that only allow HTTP.

Noise and yamux run inside, as over TCP, so a proxy sees only encrypted bytes. This is what
py-libp2p's WebSocket transport speaks, built on the same library, wsproto; docs/adr/0058 says why
that transport is not used itself. No task reads ahead, so a peer's bytes wait in its socket.

Protocol: RFC 6455, and the libp2p specification of WebSockets.
"""

from collections.abc import Iterator
from contextlib import suppress

import trio
from libp2p.io.abc import ReadWriteCloser
from libp2p.io.exceptions import ConnectionClosedError
from wsproto import ConnectionType, WSConnection, events
from wsproto.utilities import ProtocolError

from node.network.links.rate import RateLimiter

HEAD_BYTES_MAX = 8 * 1024
"""The most that is read until the HTTP request or response is complete."""
FRAME_BYTES_MIN, FRAMES_BURST_MAX = 8, 256
"""A limit on tiny WebSocket frames, since each frame costs time. Frames must average
FRAME_BYTES_MIN bytes, apart from a burst of FRAMES_BURST_MAX empty ones.

Honest peers stay within it, because a Noise message has 19 bytes or more.
"""
_READ_BYTES = 64 * 1024
_PACED_BYTES = 4 * 1024
_READ_COST_SECONDS = 0.0005
_NO_UPGRADE = b"This is the WebSocket port of an Econode node: it serves no pages.\n"


def _make_error(reason: str) -> ConnectionClosedError:
    return ConnectionClosedError(reason, transport="websocket")


class Framing:
    """One end of a WebSocket connection, without I/O.

    `host` is the client's Host header; the server has none.
    """

    def __init__(self, host: str = "") -> None:
        self._ws = WSConnection(ConnectionType.CLIENT if host else ConnectionType.SERVER)
        self._pending_output = self._ws.send(events.Request(host, "/")) if host else b""
        self._is_client = bool(host)
        self._head_bytes = 0
        self._pong: events.Pong | None = None
        self._credit_bytes = FRAMES_BURST_MAX * FRAME_BYTES_MIN
        self._close_reason = ""
        self.is_open = False

    def pop_pending_output(self) -> bytes:
        """Bytes that must go out before any others: this end's part of the HTTP exchange, or the
        answer to the newest ping."""
        pending = self._pending_output
        self._pending_output = b""
        pong = self._pong
        self._pong = None
        if pong is None or self._close_reason:
            return pending
        return pending + self._ws.send(pong)

    def wrap(self, data: bytes) -> bytes:
        """The bytes that send `data`. Raises OSError once the peer has closed."""
        if self._close_reason:
            raise BrokenPipeError(self._close_reason)
        return self.pop_pending_output() + self._ws.send(events.BytesMessage(data))

    def unwrap(self, received: bytes) -> bytes:
        """Return the payload bytes in `received`; there may be none. Raises ConnectionClosedError
        when the WebSocket has ended, but only after all earlier payload has been returned.
        """
        parts: list[bytes] = []
        try:
            if not self._close_reason:
                parts.extend(self._read(received))
        # wsproto raises ValueError for a header that is not ASCII.
        except (ProtocolError, ValueError) as error:
            self._close_reason = f"expected a WebSocket, got something else: {error}"
            if not self.is_open and not self._is_client:
                self._pending_output = _build_refusal()
        if self._close_reason and not any(parts):
            raise _make_error(self._close_reason)
        return b"".join(parts)

    def _read(self, received: bytes) -> Iterator[bytes]:
        self._ws.receive_data(received)
        for event in self._ws.events():
            if isinstance(event, events.BytesMessage):
                self._enforce_tiny_frame_limit(len(event.data), event.frame_finished)
                yield bytes(event.data)
            else:
                self._handle_event(event)
            if self._close_reason:
                return
        if not self.is_open:
            self._head_bytes += len(received)
            if self._head_bytes > HEAD_BYTES_MAX:
                raise ProtocolError(f"more than {HEAD_BYTES_MAX} bytes of HTTP headers")

    def _enforce_tiny_frame_limit(self, size: int, is_frame_finished: bool = True) -> None:
        credit = self._credit_bytes + size
        if is_frame_finished:
            credit -= FRAME_BYTES_MIN
        self._credit_bytes = min(credit, FRAMES_BURST_MAX * FRAME_BYTES_MIN)
        if credit < 0:
            self._close_reason = (
                "the peer sent too many WebSocket frames with next to nothing in them"
            )

    def _handle_event(self, event: events.Event) -> None:
        if isinstance(event, events.Request):
            self._pending_output = self._ws.send(events.AcceptConnection())
            self.is_open = True
        elif isinstance(event, events.AcceptConnection):
            self.is_open = True
        elif isinstance(event, events.RejectConnection):
            self._close_reason = (
                f"expected HTTP status 101 (WebSocket), got {event.status_code}: the proxy there"
                " must pass Upgrade requests on to a running node"
            )
        elif isinstance(event, events.Ping | events.Pong):
            self._enforce_tiny_frame_limit(0)
            if isinstance(event, events.Ping):
                self._pong = event.response()
        elif isinstance(event, events.CloseConnection):
            self._close_reason = f"the WebSocket was closed with code {int(event.code)}"
        else:
            self._close_reason = "expected binary WebSocket messages, got text"


def _build_refusal() -> bytes:
    head = (
        "HTTP/1.1 426 Upgrade Required\r\nUpgrade: websocket\r\nSec-WebSocket-Version: 13\r\n"
        f"Connection: close\r\nContent-Length: {len(_NO_UPGRADE)}\r\n\r\n"
    )
    return head.encode() + _NO_UPGRADE


class WebSocketStream(ReadWriteCloser):
    """A WebSocket that replaces libp2p's TCP stream, with the same attributes.

    The first read or write makes the HTTP exchange, so that it counts as part of the handshake and
    has its limits.
    """

    def __init__(
        self, stream: trio.SocketStream, host: str = "", tls: trio.abc.Stream | None = None
    ) -> None:
        """`host` as for `Framing`. `tls` runs on `stream`."""
        self.stream = stream
        self.tls = tls
        self.framing = Framing(host)
        self.pace: RateLimiter | None = None
        self.has_spoken = False  # whether the peer has sent any bytes
        self._transport = tls or stream
        self._received = bytearray()
        self._read_lock = trio.Lock()
        self._write_lock = trio.Lock()

    async def open(self) -> None:
        """Make the HTTP exchange, unless it is over. Raises ConnectionClosedError."""
        if self.framing.is_open:
            return
        async with self._read_lock, self._write_lock:
            try:
                await self._send(self.framing.pop_pending_output())
                while not self.framing.is_open:
                    await self._receive()
            except ConnectionClosedError:
                with suppress(ConnectionClosedError):  # the first error says more
                    await self._send(self.framing.pop_pending_output())
                raise
            await self._send(self.framing.pop_pending_output())

    async def read(self, n: int | None = None) -> bytes:
        await self.open()
        async with self._read_lock:
            while n != 0 and not self._received:
                await self._receive()
            data = bytes(self._received[:n])
            del self._received[:n]
            return data

    async def write(self, data: bytes) -> None:
        await self.open()
        async with self._write_lock:
            try:
                wrapped = self.framing.wrap(data)
            except OSError as error:
                raise _make_error(str(error)) from None
            await self._send(wrapped)

    async def _receive(self) -> None:
        try:
            received = await self._transport.receive_some(
                _PACED_BYTES if self.pace else _READ_BYTES
            )
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise _make_error("reset by the peer") from error
        if not received:
            raise _make_error("closed by the peer")
        self.has_spoken = True
        if self.pace is not None:
            await self.pace.wait(_READ_COST_SECONDS)
        self._received += self.framing.unwrap(bytes(received))

    async def _send(self, data: bytes) -> None:
        try:
            if data:
                await self._transport.send_all(data)
        except (trio.BrokenResourceError, trio.ClosedResourceError) as error:
            raise _make_error("reset by the peer") from error

    async def close(self) -> None:
        await self.stream.aclose()

    def get_remote_address(self) -> None:
        """Return None: the socket may lead to a proxy, whose address is not the peer's."""
        return
