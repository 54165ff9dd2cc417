"""The encrypted bytes of one connection: read from its socket and written to it in one pass.

py-libp2p sets up a connection: TCP, Noise's handshake, the choice of yamux. From then on a
`DirectWire` uses the socket itself, and wakes no other task. It reads all waiting bytes, decrypts
the complete messages and returns them together. It writes at once if the kernel's buffer has room.
`LibraryWire` goes through py-libp2p, which takes three task switches to read a message and two to
write one.

Both speak the same bytes, so each end of a connection may choose. `LIBRARY_VARIABLE` in the
environment of a node chooses the library's way for the whole process. A connection through a relay
has no socket of its own, and always takes the library's way; so does a WebSocket inside TLS.
"""

import os
import socket
import struct
import sys
import time
from contextlib import suppress
from typing import Any, Protocol

import trio
from libp2p.io.exceptions import ConnectionClosedError

from node.network.links.circuit import RelayedStream
from node.network.links.rate import RateLimiter
from node.network.links.slow_start import postpone_cubic, resume_cubic
from node.network.links.speed import BULK_BYTES, read_delivery_rate
from node.network.links.websocket import WebSocketStream

LIBRARY_VARIABLE = "ECONODE_LIBRARY_LINKS"
READ_BYTES = 64 * 1024
PACED_BYTES = 8 * 1024  # size of one read from a rate-limited peer
_BULK_READ_BYTES = 512 * 1024
_PACED_WEBSOCKET_READ_BYTES = 32 * 1024
PLAIN_BYTES_MAX = 65_535 - 16
"""The most plaintext in one Noise message, beside its authentication tag."""
_UNSENT_BYTES = 64 * 1024
"""The limit on unsent bytes in the kernel. Without it, an urgent message could wait behind seconds
of queued data on a slow line."""
_WRITE_AGAIN_SECONDS = 0.5
_TCP_NOTSENT_LOWAT = 0x201 if sys.platform == "darwin" else 25
"""The Pythons of conda-forge lack this name in `socket`."""
_LENGTH_BYTES = 2
_NONCE = struct.Struct("<4xQ")
"""The nonce of ChaCha20-Poly1305 in Noise: the number of the message."""


class DecryptedStream(Protocol):
    """A connection's decrypted byte stream. One task reads; several may write, one at a time."""

    async def read(self, pace: RateLimiter | None = None) -> bytes:
        """Wait for data and return it decrypted. Raises the error that ended the connection.

        `pace` limits the peer's share of the processor. With it, a call reads only one large
        message or a few small ones, and charges the decryption time to `pace`. The result has at
        least one byte, except with `pace` on a WebSocket, where a call reads the socket only once.
        """

    def write_now(self, data: bytes) -> memoryview:
        """Write without waiting; returns the remainder for `write_rest`. Raises OSError."""

    async def write_rest(self, rest: memoryview) -> None:
        """Write all of `rest`. If this is cancelled, the connection is of no use any more."""


def open_wire(secured: Any) -> DecryptedStream:
    """The wire of a connection whose handshake is done. Nobody else may read or write it then."""
    wants_library = os.environ.get(LIBRARY_VARIABLE, "0") not in ("", "0")
    transport = find_tcp(secured)
    has_tls = isinstance(transport, WebSocketStream) and transport.tls is not None
    if wants_library or has_tls or find_relay(secured):
        return LibraryWire(secured)
    return DirectWire(secured)


def find_tcp(secured: Any) -> Any:
    """libp2p's TCP stream below a secured connection; or a WebSocketStream or RelayedStream."""
    return secured.conn.read_writer.read_write_closer.stream


def find_relay(secured: Any) -> str:
    """The address of the relay that the connection goes through; empty for a direct one."""
    transport = find_tcp(secured)
    return transport.address if isinstance(transport, RelayedStream) else ""


def measure_rate(secured: Any) -> int:
    """The connection's delivery rate in bytes a second; 0 if unknown, as through a relay."""
    transport = find_tcp(secured)
    if isinstance(transport, RelayedStream):
        return 0
    return read_delivery_rate(transport.stream.socket)


def cut(secured: Any) -> None:
    """End the connection at once, without a closing message."""
    transport = find_tcp(secured)
    if isinstance(transport, RelayedStream):
        transport.cut()
    else:
        transport.stream.socket.close()


class LibraryWire:
    """A wire that reads and writes through all of py-libp2p's layers."""

    def __init__(self, secured: Any) -> None:
        self._secured = secured

    async def read(self, pace: RateLimiter | None = None) -> bytes:
        data: bytes = await self._secured.read(None)
        return data

    def write_now(self, data: bytes) -> memoryview:
        return memoryview(data)

    async def write_rest(self, rest: memoryview) -> None:
        await self._secured.write(bytes(rest))


class DirectWire:
    """A wire that uses the socket directly, with the keys from the library's handshake."""

    def __init__(self, secured: Any) -> None:
        tcp = find_tcp(secured)
        self._socket: trio.socket.SocketType = tcp.stream.socket
        with suppress(OSError):  # the connection has ended already, or the kernel lacks the option
            self._socket.setsockopt(socket.IPPROTO_TCP, _TCP_NOTSENT_LOWAT, _UNSENT_BYTES)
        self._is_cubic_postponed = postpone_cubic(self._socket)
        self._framing = tcp.framing if isinstance(tcp, WebSocketStream) else None
        noise = secured.conn.noise_state.noise_protocol
        self._receive_state, self._send_state = (
            noise.cipher_state_decrypt,
            noise.cipher_state_encrypt,
        )
        """Noise's cipher states.

        This class advances their counters, which is faster than libp2p.
        """
        self._decrypt = self._receive_state.cipher.cipher.decrypt
        self._encrypt = self._send_state.cipher.cipher.encrypt
        self._partial = bytearray()  # the beginning of a message
        self._expected_bytes = 0
        self._message_bytes = 0  # the length of the partial message, if known
        # During the handshake the library may have read more than it needed.
        self._handshake_leftover: bytes = secured._drain(None) + self._decrypt_messages(
            bytes(tcp._received)
        )
        tcp._received.clear()

    async def read(self, pace: RateLimiter | None = None) -> bytes:
        data = self._handshake_leftover
        self._handshake_leftover = b""
        while not data:
            await trio.lowlevel.wait_readable(self._socket)
            data = self.read_now(pace)
            if pace and self._framing:
                break
        return data

    def read_now(self, pace: RateLimiter | None = None) -> bytes:
        """Like `read`, but returns b"" instead of waiting. Call `read` once before, because only
        that returns the data left over from the handshake.
        """
        size = max(PACED_BYTES, self._message_bytes - len(self._partial)) if pace else READ_BYTES
        size = max(size, self._expected_bytes)
        if pace and self._framing:
            size = min(size, _PACED_WEBSOCKET_READ_BYTES)
        try:
            received = os.read(self._socket.fileno(), size)
        except BlockingIOError:
            return b""
        except ConnectionError as error:
            raise ConnectionClosedError("reset by the peer", transport="tcp") from error
        if not received:
            raise ConnectionClosedError("closed by the peer", transport="tcp")
        self._expected_bytes = max(0, self._expected_bytes - max(len(received), PACED_BYTES))
        started = time.thread_time() if pace else 0.0
        data = self._decrypt_messages(self._framing.unwrap(received) if self._framing else received)
        if pace:
            pace.owe(time.thread_time() - started)
        return data

    def expect_more(self, size: int) -> None:
        """Enlarge the next reads, since the peer has just sent `size` bytes that were asked for."""
        self._expected_bytes = min(self._expected_bytes + 2 * size, _BULK_READ_BYTES)

    def fileno(self) -> int:
        return self._socket.fileno()

    def _decrypt_messages(self, received: bytes) -> bytes:
        """Decrypt the messages that `received` completes; keeps the beginning of the next."""
        if self._partial:
            self._partial += received
            if len(self._partial) < self._message_bytes:
                return b""
            received = bytes(self._partial)
            self._partial.clear()
        parts = []
        offset = 0
        end = len(received)
        self._message_bytes = _LENGTH_BYTES
        while end - offset >= _LENGTH_BYTES:
            start = offset + _LENGTH_BYTES
            size = int.from_bytes(received[offset:start])
            if end - start < size:
                self._message_bytes += size
                break
            offset = start + size
            plain = self._decrypt(_NONCE.pack(self._receive_state.n), received[start:offset], None)
            self._receive_state.n += 1
            if not plain:
                raise ConnectionClosedError("the peer sent an empty message", transport="tcp")
            parts.append(plain)
        if offset < end:
            self._partial += memoryview(received)[offset:]
        return parts[0] if len(parts) == 1 else b"".join(parts)

    def write_now(self, data: bytes) -> memoryview:
        if self._is_cubic_postponed and len(data) >= BULK_BYTES:
            self._is_cubic_postponed = False
            resume_cubic(self._socket)
        parts: list[bytes] = []
        for offset in range(0, len(data), PLAIN_BYTES_MAX):
            nonce = _NONCE.pack(self._send_state.n)
            self._send_state.n += 1
            encrypted = self._encrypt(nonce, data[offset : offset + PLAIN_BYTES_MAX], None)
            parts += (len(encrypted).to_bytes(_LENGTH_BYTES), encrypted)
        joined = b"".join(parts)
        return self._send(memoryview(self._framing.wrap(joined) if self._framing else joined))

    async def write_rest(self, rest: memoryview) -> None:
        while rest:
            # Linux reports a socket as writable only once a third of its buffer is free. On a slow
            # line that takes longer than a write may, although there is room much sooner.
            with trio.move_on_after(_WRITE_AGAIN_SECONDS):
                await trio.lowlevel.wait_writable(self._socket)
            rest = self._send(rest)

    def _send(self, data: memoryview) -> memoryview:
        try:
            return data[os.write(self._socket.fileno(), data) :]
        except BlockingIOError:
            return data
