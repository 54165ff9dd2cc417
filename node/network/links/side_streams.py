"""Frames of one feature on streams of their own, so that bulk data never queues before consensus.

Each side opens its own stream and only writes on it. Streams are opened on first use, over a
connection that is there already. A peer of an earlier release declines the protocol id, and so is
sent nothing.
"""

import logging
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass, field
from functools import partial
from typing import Any
from weakref import WeakKeyDictionary

import trio
from libp2p.stream_muxer.exceptions import MuxedStreamError

from econode.formats import compression
from identity.errors import InvalidBytes
from node.logger.lines import about
from node.network.links.bans import FAULT
from node.network.links.bulk_gate import BulkGate
from node.network.links.faults import Faults
from node.network.links.features import ASK_AGAIN_SECONDS
from node.network.links.framing import FrameSplitter, FrameViolation
from node.network.links.host import STREAM_OPEN_SECONDS_MAX, Libp2pHost
from node.network.links.peer_ids import read_public_key
from node.network.links.speed import BULK_BYTES
from node.network.links.wire import READ_BYTES, measure_rate
from node.network.links.yamux import BYTE_SECONDS, READ_SECONDS, SILENCE_SECONDS_MAX

logger = logging.getLogger("econode.links")

WAITING_MAX = 2_048
"""The most short frames, and the most long frames, that may be queued for one peer."""
IDLE_SECONDS = 60.0
"""A stream that is idle for this long is closed, at the latest after twice the time."""
COALESCE_SECONDS = 0.005
"""How long a delayed frame waits to share a write with later ones."""
FAST_BYTES_PER_SECOND = 100_000_000
"""On a faster connection, compressing data takes longer than sending it."""
_READ_BYTE_SECONDS = BYTE_SECONDS + READ_SECONDS / READ_BYTES

MakeFrame = Callable[[], Awaitable[bytes]]
"""A function that builds a long frame just before it is written, so that queued long frames take no
memory.
"""
OnFrame = Callable[[bytes, bytes], Awaitable[int]]
"""A handler that is called with a peer's key and a frame. It returns the receive window that the
peer should get, in bytes. Raises InvalidBytes.
"""


@dataclass(slots=True)
class _Outbox:
    short: deque[bytes] = field(default_factory=deque)
    long: deque[MakeFrame] = field(default_factory=deque)
    gate: BulkGate = field(default_factory=BulkGate)
    news: trio.Event = field(default_factory=trio.Event)
    has_delayed_frame: trio.Event = field(default_factory=trio.Event)
    """Set while a frame is held back to share a write with later ones."""
    is_idle: bool = False
    """Whether nothing was sent since the last idle check."""
    is_over: bool = False
    """Whether nothing was sent between the last two idle checks."""
    may_compress: bool = False


class SideStreams:
    """One feature's streams to all peers.

    `on_unreachable` is called with a peer that cannot be reached, or whose stream broke. With
    `compresses`, frames may be compressed if the peer agrees; they must then be CBOR.
    """

    def __init__(
        self,
        host: Libp2pHost,
        protocol: str,
        allow: Callable[[bytes], bool],
        faults: Faults,
        frame_bytes_max: int,
        on_frame: OnFrame,
        on_unreachable: Callable[[bytes], None],
        compresses: bool = False,
    ) -> None:
        self._host = host
        self._protocol = protocol
        self._allow = allow
        self._faults = faults
        self._frame_bytes_max = frame_bytes_max
        self._on_frame = on_frame
        self._on_unreachable = on_unreachable
        self._outboxes: dict[bytes, _Outbox] = {}
        self._readers: dict[bytes, trio.CancelScope] = {}
        self._declined_until: WeakKeyDictionary[Any, float] = WeakKeyDictionary()
        """For each connection on which the protocol was declined: when to ask again."""
        self._nursery: trio.Nursery | None = None
        self.look_up_peer: Callable[[bytes], Awaitable[None]] | None = None
        """Awaited before an unknown peer is refused; it may find out that the peer is allowed."""
        self.after_frames: Callable[[], None] = lambda: None
        """Called after the frames that have arrived together were handled."""
        host.serve(protocol, self._read)
        self._offered_protocols = [protocol]
        if compresses:
            self._offered_protocols.insert(0, protocol + compression.PROTOCOL_SUFFIX)
            host.serve(self._offered_protocols[0], partial(self._read, may_expand=True))

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Write until cancelled."""
        async with trio.open_nursery() as self._nursery:
            try:
                task_status.started()
                await trio.sleep_forever()
            finally:
                self._nursery = None

    def can_reach(self, peer: bytes) -> bool:
        """Whether the peer is connected, and has not declined the protocol lately."""
        connection = self._host.get_connection(peer)
        if connection is None:
            return False
        until = self._declined_until.get(connection)
        return until is None or trio.current_time() >= until

    def is_direct(self, peer: bytes) -> bool:
        """Whether the peer is connected without a relay."""
        return self._host.get_direct(peer) is not None

    def is_responsive(self, peer: bytes) -> bool:
        """Whether the peer is connected and not silent. A dead connection stays open a while."""
        connection = self._host.get_connection(peer)
        if connection is None:
            return False
        return bool(connection.muxed_conn.measure_silence() <= SILENCE_SECONDS_MAX)

    def refund_requested_data(self, peer: bytes, size: int, reads: int = 0) -> None:
        """Exempt data that this node requested (`size` bytes in `reads` reads) from part of the
        peer's rate limit.

        Non-members share a budget of this node's time, and are charged the measured time plus an
        estimate for each byte and read. This refunds the estimates.
        """
        connection = self._host.get_connection(peer)
        if connection is None:
            return
        connection.muxed_conn.expect_more(size)
        if (pace := connection.muxed_conn.find_pace()) is not None:
            pace.forgive(size * _READ_BYTE_SECONDS + reads * READ_SECONDS)

    def count_waiting(self, peer: bytes) -> int:
        """The short frames that wait for a peer."""
        outbox = self._outboxes.get(peer)
        return 0 if outbox is None else len(outbox.short)

    def count_waiting_bytes(self, peer: bytes) -> int:
        """The size of the short frames that wait for a peer."""
        outbox = self._outboxes.get(peer)
        return sum(map(len, outbox.short)) if outbox else 0

    async def wait_turn(self, peer: bytes, is_urgent: bool, scope: trio.CancelScope | None) -> None:
        """Wait before sending a piece of bulk data, as `BulkGate.wait` describes."""
        if (outbox := self._outboxes.get(peer)) is not None:
            await outbox.gate.wait(is_urgent, scope)

    def send(self, peer: bytes, frame: bytes | MakeFrame, *, is_patient: bool = False) -> bool:
        """Queue a frame for the peer; returns False if it is dropped.

        Short frames (given as bytes) are written before long ones (given as functions). With
        `is_patient`, the frame waits up to COALESCE_SECONDS to share a write with the next one.
        """
        outbox = self._outboxes.get(peer)
        if outbox is None:
            if self._nursery is None or not self.can_reach(peer):
                return False
            outbox = self._outboxes[peer] = _Outbox()
            self._nursery.start_soon(self._write, peer, outbox)
        queue: deque[Any] = outbox.short if isinstance(frame, bytes) else outbox.long
        if len(queue) >= WAITING_MAX:
            return False
        queue.append(frame)
        if isinstance(frame, bytes):
            outbox.gate.note_queued(len(frame))
        outbox.is_idle = False
        if is_patient:
            outbox.has_delayed_frame.set()
        else:
            outbox.news.set()
        return True

    async def _write(self, peer: bytes, outbox: _Outbox) -> None:
        connection = self._host.get_connection(peer)
        stream = None
        is_idle = False
        began_s = trio.current_time()
        try:
            opened = await self._host.open_stream(connection, *self._offered_protocols)
            stream = opened.muxed_stream
            outbox.may_compress = opened.get_protocol() != self._protocol
            async with trio.open_nursery() as nursery:
                nursery.start_soon(stream.read, 1)  # raises as soon as the stream ends
                nursery.start_soon(_run_timers, outbox)
                await _drain(outbox, stream)
                is_idle = True
                nursery.cancel_scope.cancel()
        # libp2p has many ways to say that a protocol was declined, or that a connection ended.
        # When both nodes stop at once, the error comes in a group with the cancellation.
        except* Exception as error:
            logger.debug("a side stream ended: %r", error, extra=about("side_stream_ended"))
            has_timed_out = trio.current_time() - began_s >= STREAM_OPEN_SECONDS_MAX
            if stream is None and connection is not None and not has_timed_out:
                self._declined_until[connection] = trio.current_time() + ASK_AGAIN_SECONDS
        finally:
            del self._outboxes[peer]
            outbox.gate.release_all()
            if stream is not None:
                stream.cut()
        if not is_idle or outbox.short or outbox.long:
            self._on_unreachable(peer)

    async def _read(self, net_stream: Any, may_expand: bool = False) -> None:
        peer = read_public_key(net_stream.muxed_conn.peer_id)
        stream = net_stream.muxed_stream
        if peer is not None and self.look_up_peer is not None and not self._allow(peer):
            await self.look_up_peer(peer)
        if peer is None or not self._allow(peer):
            stream.cut()
            return
        if peer in self._readers:
            self._readers[peer].cancel()
        if (connection := self._host.get_connection(peer)) is not None:
            self._declined_until.pop(connection, None)
        scope = self._readers[peer] = trio.CancelScope()
        splitter = FrameSplitter(self._frame_bytes_max)
        try:
            with scope:
                while True:
                    data = await stream.read(self._frame_bytes_max)
                    try:
                        for frame in splitter.feed(data):
                            if may_expand and compression.is_compressed(frame):
                                frame = await _decompress(stream, frame, self._frame_bytes_max)
                            stream.widen(await self._on_frame(peer, frame))
                    finally:
                        self.after_frames()
        except (FrameViolation, InvalidBytes) as error:
            self._faults.note(peer, f"stream closed: {error}", FAULT)
        except MuxedStreamError:
            pass
        finally:
            if self._readers.get(peer) is scope:
                del self._readers[peer]
            stream.cut()


async def _run_timers(outbox: _Outbox) -> None:
    """Wake the writer when a delayed frame is due, and when the stream is idle.

    This is a separate task because a timeout on each of the writer's waits would slow every frame.
    """
    while True:
        with trio.move_on_after(IDLE_SECONDS):
            while True:
                await outbox.has_delayed_frame.wait()
                await trio.sleep(COALESCE_SECONDS)
                outbox.has_delayed_frame = trio.Event()
                outbox.news.set()
        outbox.is_over = outbox.is_idle
        outbox.is_idle = True
        outbox.news.set()


async def _drain(outbox: _Outbox, stream: Any) -> None:
    """Write what is queued, until the stream is idle."""
    while True:
        if outbox.short:
            frames = list(outbox.short)
            outbox.short.clear()
            await _write_frames(stream, frames, outbox.may_compress)
            outbox.gate.note_written(sum(map(len, frames)))
        elif outbox.long:
            make_frame = outbox.long.popleft()
            await _write_frames(stream, [await make_frame()], outbox.may_compress)
        elif outbox.is_over and outbox.is_idle:
            return
        else:
            outbox.news = trio.Event()
            await outbox.news.wait()


async def _write_frames(stream: Any, frames: list[bytes], may_compress: bool) -> None:
    plain_bytes = sum(map(len, frames))
    if may_compress:
        frames = [await _compress(stream, frame) for frame in frames]
    data = b"".join(part for frame in frames for part in (len(frame).to_bytes(4), frame))
    await stream.write(data)
    if plain_bytes >= BULK_BYTES:
        stream.conn.speed.note(measure_rate(stream.conn.secured_conn), plain_bytes, len(data))


async def _compress(stream: Any, frame: bytes) -> bytes:
    is_short = len(frame) < compression.PLAIN_BYTES_MIN
    if is_short or stream.conn.speed.estimate_wire_rate() > FAST_BYTES_PER_SECOND:
        return frame
    await trio.lowlevel.checkpoint()  # a frame takes about a millisecond, too little for a thread
    return compression.compress_if_smaller(frame)


async def _decompress(stream: Any, frame: bytes, size_max: int) -> bytes:
    """Decompress a frame. A non-member is charged as if it had sent all those bytes."""
    if (pace := stream.conn.find_pace()) is None:
        await trio.lowlevel.checkpoint()
    else:
        saved_bytes = compression.read_plain_size(frame, size_max) - len(frame)
        await pace.wait(max(0, saved_bytes) * _READ_BYTE_SECONDS)
    return compression.expand(frame, size_max)
