"""The client's end of the line: one WebSocket to its node that carries many direct packs at once.

A direct pack is a batch of an Executor's calls, which the node forwards to one seller without an
auction. A WebSocket is used because an HTTP request for each pack would double the time of a short
call. `econode.formats.direct_packs` defines the frames.
"""

import json
import select
import socket
import ssl
import threading
from collections import deque
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import count
from typing import NamedTuple

from econode.client.call_socket import INPUT_BYTES_MAX, READ_BYTES, find_payload, make_frame
from econode.client.transport import Upgraded
from econode.errors import Error, NotRunning
from econode.formats.direct_packs import (
    BILL,
    CANCEL,
    DONE,
    DURABLE_RUN,
    FRAME,
    NOTICE,
    RUN,
    TARGET,
    FrameParser,
)
from econode.pool.termination import start_thread

_CONTINUATION = 0x0
_BINARY = 0x2
_CLOSE = 0x8
_WOULD_BLOCK = (BlockingIOError, ssl.SSLWantReadError, ssl.SSLWantWriteError)


class Ending(NamedTuple):
    """How a pack ended: its output or error, and its bill. `price` is in millionths of a credit."""

    output: memoryview | Error
    price: int = 0
    billed_s: float = 0.0
    allowance_s: float = 0.0


OnEnding = Callable[[Ending], None]


class Line:
    """Sends packs from any thread, without blocking.

    A reader thread calls each pack's callback with its `Ending` exactly once, even if the
    connection breaks. `on_fault` gets any exception from that thread.
    """

    def __init__(
        self,
        connection: Upgraded,
        on_fault: Callable[[Exception], None],
        on_notice: Callable[[str], None],
    ) -> None:
        self._on_notice = on_notice
        self._connection = connection
        self._socket = connection.socket
        self._is_local = _is_loopback(self._socket)
        self._on_fault = on_fault
        self._socket.setblocking(False)
        self._lock = threading.Lock()
        """Guards this object and each use of the socket, since TLS is not thread-safe."""
        self._callbacks: dict[int, OnEnding] = {}
        self._unsent: deque[bytes] = deque()
        self._pack_numbers = count()
        self.is_open = True
        start_thread(self._run)

    def send(
        self, seller: str, least_ms: int, terms: bytes, data: bytes, on_ending: OnEnding
    ) -> int | None:
        """Send a pack, and return its number; None if the line has closed. `terms` are those of a
        durable run, or empty."""
        with self._lock:
            if not self.is_open:
                return None
            number = next(self._pack_numbers)
            self._callbacks[number] = on_ending
            head = FRAME.pack(
                DURABLE_RUN if terms else RUN, number, TARGET.size + len(terms) + len(data)
            )
            self._write(b"".join([head, TARGET.pack(seller.encode(), least_ms), terms, data]))
        return number

    def cancel(self, number: int) -> None:
        with self._lock:
            if number in self._callbacks:
                self._write(FRAME.pack(CANCEL, number, 0))

    def close(self) -> None:
        """Close the socket. The node cancels running packs, unless their terms say to keep them."""
        with self._lock:
            if self.is_open:
                with suppress(OSError):
                    socket.socket.shutdown(self._socket, socket.SHUT_RDWR)

    def _write(self, data: bytes) -> None:
        was_idle = not self._unsent
        starts = range(0, len(data), INPUT_BYTES_MAX)
        parts = (memoryview(data)[start : start + INPUT_BYTES_MAX] for start in starts)
        self._unsent += [make_frame(part, self._is_local) for part in parts]
        if was_idle and not self._flush():
            start_thread(self._drain)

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
        except OSError:  # the reader thread will notice the broken connection too
            self._unsent.clear()
        return True

    def _drain(self) -> None:
        while True:
            with self._lock:
                if not self.is_open or self._flush():
                    return
                writable = select.poll()
                writable.register(self._socket, select.POLLOUT)
            writable.poll(1_000)

    def _run(self) -> None:
        try:
            self._read()
        except Exception as error:  # a future that never ends would hang its program
            self._on_fault(error)
        with self._lock:
            self.is_open = False
            lost = self._callbacks
            self._callbacks = {}
            self._connection.close()
        for on_ending in lost.values():
            on_ending(Ending(NotRunning("not-running", "the connection to the node was lost")))

    def _read(self) -> None:
        frames = FrameParser()
        unread = bytearray()
        for data in self._receive():
            unread += data
            while bounds := find_payload(unread):
                start, end = bounds
                if len(unread) < end:
                    break
                opcode = unread[0] & 0xF
                message = unread[start:end]
                del unread[:end]
                if opcode == _CLOSE:
                    return
                if opcode in (_BINARY, _CONTINUATION):
                    for kind, number, body in frames.feed(message):
                        self._handle_frame(kind, number, body)

    def _handle_frame(self, kind: bytes, number: int, body: memoryview) -> None:
        if kind == NOTICE:
            self._on_notice(str(body, "utf-8"))
        else:
            self._callbacks.pop(number)(_decode_ending(kind, body))

    def _receive(self) -> Iterator[bytes]:
        readable = select.poll()
        readable.register(self._socket, select.POLLIN)
        is_tls = isinstance(self._socket, ssl.SSLSocket)
        while readable.poll():
            while True:
                try:
                    with self._lock:
                        data = self._socket.recv(READ_BYTES)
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


def _decode_ending(kind: bytes, body: memoryview) -> Ending:
    price, billed_ms, allowance_ms = BILL.unpack_from(body)
    output: memoryview | Error = body[BILL.size :]
    if kind != DONE:
        problem = json.loads(bytes(body[BILL.size :]))
        output = Error(problem["type"], problem["detail"], remedy=problem.get("remedy", ""))
    return Ending(output, price, billed_ms / 1_000, allowance_ms / 1_000)
