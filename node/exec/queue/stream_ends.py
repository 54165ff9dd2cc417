"""The seller's end of a run's stream (`econode.exec.formats.streams`): a terminal or a socket.

It has no task of its own. It reads and writes only for a request, so a slow buyer slows the
program down, and the node holds at most a window of output.
"""

import os
import socket
import termios
from contextlib import suppress

import trio

from econode.exec.formats.streams import SEGMENT_BYTES_MAX, WINDOW, Segment, Write
from identity.errors import InvalidSchema

QUIET_SECONDS = 15.0
"""A read returns empty after this long, so that a whole window is answered within WAIT_SECONDS."""
WAIT_SECONDS = (WINDOW + 2) * QUIET_SECONDS
_END_OF_INPUT = b"\x04\x04"
"""The first Ctrl-D may only end an unfinished line."""


class StreamEnd:
    """Owns a descriptor. Requests may come twice, and out of order within the window."""

    def __init__(self, descriptor: int) -> None:
        os.set_blocking(descriptor, False)
        self._descriptor = descriptor
        self._is_closed = False
        self._exit_code: int | None = None
        self._segments: dict[int, Segment] = {}
        self._next_read = self._next_write = self._written_bytes = 0
        self._reading: trio.CancelScope | None = None
        self._is_writing = False
        self._changed = trio.lowlevel.ParkingLot()
        self.used_at = trio.current_time()

    def note_exit(self, exit_code: int) -> None:
        """End the output after what is buffered, even if other processes keep the terminal."""
        self._exit_code = exit_code
        if self._reading is not None:
            self._reading.cancel()

    def close(self) -> None:
        if not self._is_closed:
            self._is_closed = True
            trio.lowlevel.notify_closing(self._descriptor)
            os.close(self._descriptor)
            self._changed.unpark_all()

    async def read(self, number: int) -> Segment:
        """Raises InvalidSchema."""
        self.used_at = trio.current_time()
        if number >= self._next_read + WINDOW:
            raise InvalidSchema(f"expected segment {self._next_read}, got {number}")
        with trio.move_on_after(WAIT_SECONDS):
            while number >= self._next_read:
                if self._is_closed:
                    return Segment(is_last=True)
                if number == self._next_read and self._reading is None:
                    await self._cut_segment()
                else:
                    await self._changed.park()
            if number not in self._segments:
                raise InvalidSchema(f"segment {number} was confirmed before")
            return self._segments[number]
        return Segment(is_taken=False)

    async def _cut_segment(self) -> None:
        try:
            with trio.move_on_after(QUIET_SECONDS) as self._reading:
                while (segment := self._read_available()) is None:
                    with suppress(trio.ClosedResourceError):
                        await trio.lowlevel.wait_readable(self._descriptor)
            self._segments[self._next_read] = segment or self._read_available() or Segment()
            self._segments.pop(self._next_read - WINDOW, None)
            self._next_read += 1
        finally:
            self._reading = None
            self._changed.unpark_all()

    def _read_available(self) -> Segment | None:
        try:
            data = b"" if self._is_closed else os.read(self._descriptor, SEGMENT_BYTES_MAX)
        except BlockingIOError:
            if self._exit_code is None:
                return None
            data = b""
        except OSError:  # a terminal has lost its last process, or a connection was reset
            data = b""
        return Segment(data) if data else Segment(is_last=True, exit_code=self._exit_code)

    async def write(self, request: Write) -> bool:
        """Whether the segment was taken. Raises InvalidSchema, or OSError if nobody reads."""
        self.used_at = trio.current_time()
        if request.number >= self._next_write + WINDOW:
            raise InvalidSchema(f"expected segment {self._next_write}, got {request.number}")
        with trio.move_on_after(WAIT_SECONDS):
            while request.number >= self._next_write:
                if self._is_closed:
                    raise OSError(0, "the stream is closed")
                if request.number == self._next_write and not self._is_writing:
                    await self._write_segment(request)
                else:
                    await self._changed.park()
            return True
        return False

    async def _write_segment(self, request: Write) -> None:
        is_terminal = os.isatty(self._descriptor)
        data = request.data + (_END_OF_INPUT if request.is_last and is_terminal else b"")
        self._is_writing = True
        try:
            if request.size is not None:
                with suppress(termios.error):
                    termios.tcsetwinsize(self._descriptor, request.size)
            # `_written_bytes` outlasts a timeout, so that the repeated request goes on there.
            while self._written_bytes < len(data) and not self._is_closed:
                try:
                    self._written_bytes += os.write(self._descriptor, data[self._written_bytes :])
                except BlockingIOError:
                    with suppress(trio.ClosedResourceError):
                        await trio.lowlevel.wait_writable(self._descriptor)
            if request.is_last and not (is_terminal or self._is_closed):
                with socket.socket(fileno=os.dup(self._descriptor)) as connection:
                    connection.shutdown(socket.SHUT_WR)
            self._written_bytes = 0
            self._next_write += 1
        finally:
            self._is_writing = False
            self._changed.unpark_all()
