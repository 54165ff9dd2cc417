"""One flow-controlled stream of a multiplexed connection (`node/network/links/yamux.py`)."""

import struct
from collections.abc import Callable
from typing import TYPE_CHECKING

import trio
from libp2p.stream_muxer.exceptions import (
    MuxedStreamClosed,
    MuxedStreamEOF,
    MuxedStreamError,
    MuxedStreamReset,
)
from libp2p.stream_muxer.yamux.yamux import (
    DEFAULT_WINDOW_SIZE,
    FLAG_FIN,
    FLAG_RST,
    HEADER_SIZE,
    TYPE_DATA,
    TYPE_WINDOW_UPDATE,
    YamuxStream,
)

if TYPE_CHECKING:
    from node.network.links.yamux import BoundedYamux

# One yamux frame fits one Noise message: 65,535 bytes less the 16 of its authentication tag.
DATA_FRAME_BYTES_MAX = 65_535 - 16 - HEADER_SIZE

WINDOW_WAIT_SECONDS_MAX = 30.0  # a peer may hold back a stream this long

HEADER = struct.Struct("!BBHII")  # version, type, flags, stream id, length
_CREDIT_BYTES_MIN = DEFAULT_WINDOW_SIZE // 2
_BYTES_BETWEEN_YIELDS = 256 << 10

Take = Callable[[bytes], int]
"""Gets newly arrived bytes, and returns how many it consumed from the start. Must not block."""


class BoundedStream(YamuxStream):
    """One stream. `read` and `write` serve one task each; both end when the connection does."""

    conn: BoundedYamux

    def __init__(self, stream_id: int, conn: BoundedYamux, is_initiator: bool) -> None:
        super().__init__(stream_id, conn, is_initiator)
        self.buffer = bytearray()
        self._uncredited = 0
        self._window_size = DEFAULT_WINDOW_SIZE
        self._readable = trio.Event()
        self._writable = trio.Event()
        self._consumer: Take | None = None

    def wake(self) -> None:
        """Let a waiting reader and writer look at the state again."""
        self._readable.set()
        self._writable.set()

    async def read(self, n: int | None = -1, take: Take | None = None) -> bytes:
        """Wait for data, and return up to `n` bytes (all buffered bytes without `n`).

        During the wait, the connection's reading task passes arriving bytes straight to `take`.
        This call wakes up only for bytes that `take` did not consume.
        """
        while not self.buffer:
            if self.reset_received:
                raise MuxedStreamReset("the stream was reset")
            if self.recv_closed:
                raise MuxedStreamEOF("the peer ended the stream")
            self._readable = trio.Event()
            self._consumer = take
            try:
                await self._readable.wait()
            finally:
                self._consumer = None
        if n is None or n < 0 or n >= len(self.buffer):
            data = bytes(self.buffer)
            self.buffer.clear()
        else:
            data = bytes(self.buffer[:n])
            del self.buffer[:n]
        self._credit(len(data))
        return data

    def accept(self, data: bytes) -> None:
        """Offer newly arrived `data` to the reader's `take`, and buffer the rest."""
        if self._consumer is not None and not self.buffer:
            consumed = self._consumer(data)
            self._credit(consumed)
            if consumed == len(data):
                return
            data = data[consumed:]
        self.buffer += data
        self._readable.set()

    def widen(self, size: int) -> None:
        """Grow the receive window to `size` bytes. It never shrinks."""
        if size > self._window_size and not self.recv_closed:
            self.recv_window += size - self._window_size
            self.conn.reply(TYPE_WINDOW_UPDATE, 0, self.stream_id, size - self._window_size)
            self._window_size = size

    def _credit(self, size: int) -> None:
        """Count consumed bytes, and send a window update once enough have accumulated."""
        self._uncredited += size
        update_threshold = max(_CREDIT_BYTES_MIN, self._window_size // 8)
        if self._uncredited >= update_threshold and not self.recv_closed:
            self.recv_window += self._uncredited
            self.conn.reply(TYPE_WINDOW_UPDATE, 0, self.stream_id, self._uncredited)
            self._uncredited = 0

    async def write(self, data: bytes) -> None:
        """Hand `data` to the connection; waits for the peer's window. Raises MuxedStreamError."""
        sent = 0
        total = len(data)
        view = memoryview(data)
        pause_at = _BYTES_BETWEEN_YIELDS
        while sent < total:
            if self.reset_received:
                raise MuxedStreamReset("the stream was reset")
            if self.send_closed:
                raise MuxedStreamClosed("the stream is closed for writing")
            if self.send_window <= 0:
                await self._wait_for_window()
                continue
            size = min(self.send_window, DATA_FRAME_BYTES_MAX, total - sent)
            self.send_window -= size
            self.conn.activity.note_written()
            header = HEADER.pack(0, TYPE_DATA, 0, self.stream_id, size)
            await self.conn._write_frame(header + view[sent : sent + size])
            sent += size
            if pause_at <= sent < total:  # let other tasks run, even if the socket never blocks
                pause_at = sent + _BYTES_BETWEEN_YIELDS
                await trio.lowlevel.checkpoint()

    def can_write_now(self, size: int) -> bool:
        fits = size <= min(self.send_window, DATA_FRAME_BYTES_MAX)
        return fits and not self.send_closed and self.conn.can_write_now()

    def write_now(self, data: bytes) -> None:
        """`write` without waiting, after `can_write_now`. A failure ends the connection."""
        self.send_window -= len(data)
        self.conn.activity.note_written()
        self.conn.write_now(HEADER.pack(0, TYPE_DATA, 0, self.stream_id, len(data)) + data)

    async def _wait_for_window(self) -> None:
        self._writable = trio.Event()
        with trio.move_on_after(WINDOW_WAIT_SECONDS_MAX) as scope:
            await self._writable.wait()
        if scope.cancelled_caught:
            raise MuxedStreamError(f"the peer read no data for {WINDOW_WAIT_SECONDS_MAX:.0f} s")

    async def close(self) -> None:
        """End our direction; the peer's stays readable."""
        if not self.send_closed:
            self.send_closed = True
            self.conn.reply(TYPE_WINDOW_UPDATE, FLAG_FIN, self.stream_id, 0)
            self.conn.forget_if_closed(self)
        await trio.lowlevel.checkpoint()

    async def reset(self) -> None:
        """End both directions at once."""
        self.cut()
        await trio.lowlevel.checkpoint()

    def cut(self) -> None:
        """The synchronous form of `reset`."""
        if not self.closed:
            self.conn.reply(TYPE_WINDOW_UPDATE, FLAG_RST, self.stream_id, 0)
            self.mark_reset()
            self.conn.forget_if_closed(self)

    def mark_reset(self) -> None:
        """Both directions are dead; buffered bytes are dropped."""
        self.closed = self.send_closed = self.recv_closed = self.reset_received = True
        self.buffer.clear()
        self.wake()
