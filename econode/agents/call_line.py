"""The serving end of a line: a connection on which the node sends a program one call after another.

The node opens it with `GET /calls`, which is answered with status 101. After that both sides write
frames: a length of four bytes, big-endian, and that many bytes. The node's frame is an input. The
program answers with any number of frames that begin with `p` and hold a piece of a streamed result.
Its last frame for the call begins with `o` and holds the rest of the result, or with `f` and
describes a failure. Closing the line cancels the call. This module needs only the standard library.

The program is a seller's process that serves a function to its own node. A call is one run of that
function for a buyer, without a task or an auction.
"""

import contextlib
import itertools
import json
import socket
import threading
from collections.abc import Callable
from io import BufferedIOBase
from queue import SimpleQueue

from econode.agents.calling import DETAIL_CHARS_MAX, RunFailed
from econode.agents.runs import Control

PATH = "/calls"
PROTOCOL = "econode-calls"
LENGTH_BYTES = 4
CALL = "call"
"""Used instead of a task's id in the report on a direct call."""


def name_call(line: str, number: int) -> str:
    """The name by which a call's own orders refer to it. Both ends count a line's calls from 0."""
    return f"{line}.{number}"


def make_frame(data: bytes) -> bytes:
    return len(data).to_bytes(LENGTH_BYTES, "big") + data


def make_reply(outcome: bytes | RunFailed) -> bytes:
    """Encode an outcome: `o` and the result, or `f` and the `RunFailed`'s arguments as JSON."""
    if isinstance(outcome, bytes):
        return b"o" + outcome
    classification = (outcome.is_passing, outcome.rejection, outcome.limit)
    return (
        b"f"
        + json.dumps([outcome.reason, outcome.detail[:DETAIL_CHARS_MAX], *classification]).encode()
    )


class IncomingCallLine:
    """Runs the calls that arrive on one connection, by passing each input to `answer`. A separate
    thread reads the connection, so that closing it cancels a call that is running. `name` is
    the node's name for the line, if it has given one."""

    def __init__(
        self,
        connection: socket.socket,
        answer: Callable[[bytes, Control], bytes | RunFailed],
        name: str,
    ) -> None:
        self._name = name
        self._connection = connection
        self._answer = answer
        self._calls: SimpleQueue[tuple[bytes, Control] | None] = SimpleQueue()
        self._streamed_bytes = 0

    def serve(self, source: BufferedIOBase, input_bytes_max: int) -> None:
        """Run calls until the node closes the line."""
        self._connection.settimeout(None)
        threading.Thread(target=self._read, args=(source, input_bytes_max), daemon=True).start()
        try:
            while (call := self._calls.get()) is not None:
                data, control = call
                control.emit = self._send_piece
                self._streamed_bytes = 0
                outcome = self._answer(data, control)
                rest = outcome[self._streamed_bytes :] if isinstance(outcome, bytes) else outcome
                self._send(make_reply(rest))
        finally:
            with contextlib.suppress(OSError):  # the node has closed the line
                self._connection.shutdown(socket.SHUT_RDWR)

    def _read(self, source: BufferedIOBase, size_max: int) -> None:
        control, numbers = Control(), itertools.count()
        with contextlib.suppress(OSError, ValueError):  # ValueError: closed meanwhile
            while len(head := source.read(LENGTH_BYTES)) == LENGTH_BYTES:
                size = int.from_bytes(head, "big")
                if size > size_max or len(data := source.read(size)) < size:
                    break
                control = Control(CALL, self._name and name_call(self._name, next(numbers)))
                self._calls.put((data, control))
        control.cancel()
        self._calls.put(None)

    def _send_piece(self, piece: bytes) -> None:
        if piece:
            self._streamed_bytes += len(piece)
            self._send(b"p" + piece)

    def _send(self, data: bytes) -> None:
        with contextlib.suppress(OSError):  # the node has hung up, which cancels the run
            self._connection.sendall(make_frame(data))
