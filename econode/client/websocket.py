"""The client's end of a WebSocket to its node, which many threads can share."""

import os
import selectors
import socket
import ssl
import sys
import threading
from base64 import b64encode
from collections import deque
from collections.abc import Callable, Iterable, Iterator
from contextlib import suppress
from dataclasses import dataclass

MESSAGE_BYTES_MAX = 320 * 1024
"""The largest message that the node takes."""
_READ_BYTES = 1 << 18
_CONTINUATION, _BINARY, _CLOSE = 0x0, 0x2, 0x8
_FINAL_BINARY_FRAME = 0x82
_MASKED = 0x80
_LENGTH_16_BIT = 126
_LENGTH_64_BIT = 127
_LENGTH_BYTES = {_LENGTH_16_BIT: 2, _LENGTH_64_BIT: 8}
"""The size of the extended length field that follows each of these length codes."""
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)
_Selector = getattr(selectors, "PollSelector", selectors.SelectSelector)  # Windows has no poll


@dataclass(frozen=True, slots=True)
class Upgraded:
    """A connection that now speaks the WebSocket protocol. Its user must call `close`."""

    socket: socket.socket
    close: Callable[[], None]


def make_handshake(subprotocol: str) -> dict[str, str]:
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


def split_payloads(chunks: Iterable[bytes]) -> Iterator[bytearray]:
    """Yield the binary payloads of a server's frames, until it closes the WebSocket."""
    unread = bytearray()
    for chunk in chunks:
        unread += chunk
        while (bounds := find_payload(unread)) and len(unread) >= bounds[1]:
            start, end = bounds
            opcode, payload = unread[0] & 0xF, unread[start:end]
            del unread[:end]
            if opcode == _CLOSE:
                return
            if opcode in (_BINARY, _CONTINUATION):
                yield payload


class SharedSocket:
    """A WebSocket to which any thread can write without blocking. One thread must `read` it, and
    then `close` it. `start_thread` runs a function in the background."""

    def __init__(
        self, connection: Upgraded, start_thread: Callable[[Callable[[], None]], object]
    ) -> None:
        self._connection = connection
        self._socket = connection.socket
        self._start_thread = start_thread
        self._is_local = _is_loopback(self._socket)
        self._socket.setblocking(False)
        self._lock = threading.Lock()
        """Guards this object and each use of the socket, since TLS is not thread-safe."""
        self._unsent: deque[bytes] = deque()
        self._is_closed = False

    def write(self, messages: Iterable[bytes | memoryview]) -> None:
        """Send the messages in this order. They are dropped if the connection has broken."""
        frames = [make_frame(message, self._is_local) for message in messages]
        with self._lock:
            was_idle = not self._unsent
            self._unsent += frames
            if was_idle and not self._flush():
                self._start_thread(self._drain)

    def read(self) -> Iterator[bytearray]:
        """Yield the bytes of the node's messages as they come, until the connection ends."""
        return split_payloads(self._receive())

    def limit_silence(self, milliseconds: int) -> None:
        """Have Linux end the connection if another machine acknowledges nothing for so long."""
        if sys.platform == "linux" and not self._is_local:
            self._socket.setsockopt(socket.IPPROTO_TCP, socket.TCP_USER_TIMEOUT, milliseconds)

    def hang_up(self) -> None:
        """End the connection, and with it `read`."""
        with self._lock, suppress(OSError):  # it has ended already
            socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def close(self) -> None:
        with self._lock:
            self._is_closed = True
            self._connection.close()

    def _flush(self) -> bool:
        """Send as much queued data as the socket accepts now. Returns whether none is left."""
        try:
            while self._unsent:
                frame = self._unsent[0]
                sent = self._socket.send(frame)
                if rest := frame[sent:]:
                    self._unsent[0] = rest
                else:
                    self._unsent.popleft()
        except _WOULD_BLOCK:
            return False
        except OSError:  # the reader will notice the broken connection too
            self._unsent.clear()
        return True

    def _drain(self) -> None:
        while True:
            with self._lock:
                if self._is_closed or self._flush():
                    return
                writable = _Selector()
                writable.register(self._socket, selectors.EVENT_WRITE)
            writable.select(1)

    def _receive(self) -> Iterator[bytes]:
        readable = _Selector()
        readable.register(self._socket, selectors.EVENT_READ)
        is_tls = isinstance(self._socket, ssl.SSLSocket)
        while readable.select():
            while True:
                try:
                    with self._lock:
                        data = self._socket.recv(_READ_BYTES)
                except _WOULD_BLOCK:
                    break
                except OSError:
                    return
                if not data:
                    return
                yield data
                if not is_tls:  # only TLS buffers bytes where `poll` cannot see them
                    break


def _is_loopback(connection: socket.socket) -> bool:
    with suppress(OSError):  # it has closed already
        return connection.getpeername()[:1] in (("127.0.0.1",), ("::1",))
    return False
