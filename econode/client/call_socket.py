"""The client's end of a call socket: a WebSocket to `/v1/run/NAME` for many short calls in turn.

A call has the node buy one run of the work `NAME` directly from a seller. An HTTP request for each
call would cost the client and the node as much time as the call itself.

A request is a binary message: the idempotency key, a line feed, and the input. The response is the
JSON of `[status, headers]`, a line feed, and the body.
"""

import json
import os
from base64 import b64encode
from collections.abc import Awaitable, Callable
from dataclasses import dataclass

SUBPROTOCOL = "econode-calls"
INPUT_BYTES_MAX = 64 * 1024
READ_BYTES = 1 << 18
_FINAL_BINARY_FRAME = 0x82
_MASKED = 0x80
_LENGTH_16_BIT = 126
_LENGTH_64_BIT = 127
_LENGTH_BYTES = {_LENGTH_16_BIT: 2, _LENGTH_64_BIT: 8}
"""The size of the extended length field that follows each of these length codes."""


def make_handshake(subprotocol: str = SUBPROTOCOL) -> dict[str, str]:
    """The headers that ask for a WebSocket (RFC 6455, 4.1)."""
    return {
        "connection": "Upgrade",
        "upgrade": "websocket",
        "sec-websocket-version": "13",
        "sec-websocket-key": b64encode(os.urandom(16)).decode(),
        "sec-websocket-protocol": subprotocol,
    }


def make_frame(message: bytes | memoryview, is_local: bool = False) -> bytes:
    """Encode a message as one masked binary frame.

    A mask protects proxies on the way. A connection that `is_local` has none, so its mask is zero.
    """
    size = len(message)
    if size < _LENGTH_16_BIT:
        length_code = size
    elif size < 1 << 16:
        length_code = _LENGTH_16_BIT
    else:
        length_code = _LENGTH_64_BIT
    length = size.to_bytes(_LENGTH_BYTES[length_code]) if length_code in _LENGTH_BYTES else b""
    head = bytes((_FINAL_BINARY_FRAME, _MASKED | length_code)) + length
    if is_local:
        return b"".join((head, bytes(4), message))
    mask = os.urandom(4)
    repeated_mask = (mask * (size // 4 + 1))[:size]
    return head + mask + (int.from_bytes(message) ^ int.from_bytes(repeated_mask)).to_bytes(size)


def find_payload(data: bytes | bytearray) -> tuple[int, int] | None:
    """The start and end of the payload in a server's frame; None until its header is complete."""
    if len(data) < 2:
        return None
    length_code = data[1]
    start = 2 + _LENGTH_BYTES.get(length_code, 0)
    if len(data) < start:
        return None
    size = int.from_bytes(data[2:start]) if length_code in _LENGTH_BYTES else length_code
    return start, start + size


@dataclass(frozen=True, slots=True)
class CallSocket:
    """An open call socket. `read` and `write` take a timeout, and raise httpcore's errors."""

    read: Callable[[float], Awaitable[bytes]]
    write: Callable[[bytes, float], Awaitable[None]]
    close: Callable[[], Awaitable[None]]
    has_ended: Callable[[], bool]

    async def ask(self, key: str, data: bytes, wait_s: float) -> tuple[int, bytes, dict[str, str]]:
        """Send one call, and return the status, body and headers of its response. Raises
        httpx.TransportError."""
        import httpcore  # both are slow to load, and the transport has loaded them by now
        import httpx

        try:
            await self.write(make_frame(b"%s\n%s" % (key.encode(), data)), wait_s)
            return await self._receive(wait_s)
        except httpcore.TimeoutException as error:
            raise httpx.ReadTimeout(str(error)) from error
        except httpcore.NetworkError as error:
            raise httpx.ReadError(str(error)) from error

    async def _receive(self, timeout_s: float) -> tuple[int, bytes, dict[str, str]]:
        import httpx

        frame = bytearray()

        async def fill(size: int) -> None:
            while len(frame) < size:
                if not (chunk := await self.read(timeout_s)):
                    raise httpx.ReadError("the connection was closed")
                frame.extend(chunk)

        await fill(2)
        if frame[0] != _FINAL_BINARY_FRAME:
            raise httpx.ReadError("the node closed the connection")
        while (payload := find_payload(frame)) is None:
            await fill(len(frame) + 1)
        start, end = payload
        await fill(end)
        try:
            separator = frame.index(b"\n", start, end)
            status, headers = json.loads(frame[start:separator])
            return int(status), bytes(memoryview(frame)[separator + 1 : end]), dict(headers)
        except (ValueError, TypeError, OverflowError, RecursionError):
            raise httpx.RemoteProtocolError("expected a status and headers") from None
