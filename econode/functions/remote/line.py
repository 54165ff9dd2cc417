"""The client's end of the line: one WebSocket to its node that carries many direct packs at once.

A direct pack is a batch of an Executor's calls, which the node forwards to one seller without an
auction. A WebSocket is used because an HTTP request for each pack would double the time of a short
call. `econode.formats.direct_packs` defines the frames.
"""

import json
import threading
from collections.abc import Callable
from itertools import count
from typing import NamedTuple

from econode.client.websocket import SharedSocket, Upgraded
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
from econode.functions.termination import start_thread

_MESSAGE_BYTES = 64 * 1024


class PackEnding(NamedTuple):
    """How a pack ended: its output or error, and its bill. `price` is in millionths of a credit."""

    output: memoryview | Error
    price: int = 0
    billed_s: float = 0.0
    allowance_s: float = 0.0


OnEnding = Callable[[PackEnding], None]


class PackLine:
    """Sends packs from any thread, without blocking.

    A reader thread calls each pack's callback with its `PackEnding` exactly once, even if the
    connection breaks. `on_fault` gets any exception from that thread.
    """

    def __init__(
        self,
        connection: Upgraded,
        on_fault: Callable[[Exception], None],
        on_notice: Callable[[str], None],
    ) -> None:
        self._on_notice = on_notice
        self._socket = SharedSocket(connection, start_thread)
        self._on_fault = on_fault
        self._lock = threading.Lock()
        self._callbacks: dict[int, OnEnding] = {}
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
        self._socket.hang_up()

    def _write(self, data: bytes) -> None:
        starts = range(0, len(data), _MESSAGE_BYTES)
        self._socket.write(memoryview(data)[start : start + _MESSAGE_BYTES] for start in starts)

    def _run(self) -> None:
        try:
            self._read()
        except Exception as error:  # a future that never ends would hang its program
            self._on_fault(error)
        with self._lock:
            self.is_open = False
            lost = self._callbacks
            self._callbacks = {}
            self._socket.close()
        for on_ending in lost.values():
            on_ending(PackEnding(NotRunning("not-running", "the connection to the node was lost")))

    def _read(self) -> None:
        frames = FrameParser()
        for message in self._socket.read():
            for kind, number, body in frames.feed(message):
                self._handle_frame(kind, number, body)

    def _handle_frame(self, kind: bytes, number: int, body: memoryview) -> None:
        if kind == NOTICE:
            self._on_notice(str(body, "utf-8"))
        else:
            self._callbacks.pop(number)(_decode_ending(kind, body))


def _decode_ending(kind: bytes, body: memoryview) -> PackEnding:
    price, billed_ms, allowance_ms = BILL.unpack_from(body)
    output: memoryview | Error = body[BILL.size :]
    if kind != DONE:
        problem = json.loads(bytes(body[BILL.size :]))
        output = Error(problem["type"], problem["detail"], remedy=problem.get("remedy", ""))
    return PackEnding(output, price, billed_ms / 1_000, allowance_ms / 1_000)
