"""Yamux for links: libp2p's muxer with its frame pump replaced by a bounded one.

Same wire format (the yamux 1.0.0 specification), same interface towards libp2p. What differs from
py-libp2p 0.8.1's `Yamux`, and why:

- A peer that sends beyond its window ends its connection. The original logs and keeps buffering.
- The task that reads a connection never waits for a write: replies (acknowledgements, window
  updates, pongs) go into a bounded buffer with its own writer. In the original two busy peers can
  each wait for the other to read.
- A write to the connection is shielded and has a deadline; after a half-done write the connection
  is closed. A cancelled write in the original leaves half a Noise message behind.
- A writer without window waits for the update itself, not in 10 ms polls that give up after 5 s.
- Inbound streams per connection are limited; a frame is parsed from a buffer, not read in two
  locked steps; credit goes back once per half window; no debug string is built per frame.
- A quiet connection is pinged, and closed if it stays silent (SIGSTOP, cable pulled). The pings of
  an idle peer that is no member wake no task and wait for no turn: a node may have a thousand.
  A connection that nobody uses rests (`activity.py`): it is pinged seldom, and after each write.
"""

import logging
import math
import time
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from typing import Any

import trio
from libp2p.io.exceptions import ConnectionClosedError
from libp2p.peer.id import ID
from libp2p.stream_muxer.exceptions import (
    MuxedConnUnavailable,
)
from libp2p.stream_muxer.yamux.yamux import (
    DEFAULT_WINDOW_SIZE,
    FLAG_ACK,
    FLAG_FIN,
    FLAG_RST,
    FLAG_SYN,
    GO_AWAY_NORMAL,
    HEADER_SIZE,
    TYPE_DATA,
    TYPE_GO_AWAY,
    TYPE_PING,
    TYPE_WINDOW_UPDATE,
    Yamux,
    YamuxStream,
)

from node.logger.lines import about
from node.machine.beat import find_beat
from node.network.links.activity import Activity
from node.network.links.poller import Polled
from node.network.links.rate import RateLimit, RateLimiter
from node.network.links.speed import LinkSpeed
from node.network.links.stream import HEADER, BoundedStream
from node.network.links.wire import DirectWire, cut, find_relay, open_wire

logger = logging.getLogger("econode.links.yamux")

INBOUND_STREAMS_MAX = 64  # open streams a peer may have started on one connection
OTHERS_STREAMS_MAX = 16  # the same limit for a non-member
STREAMS_PER_SECOND_MAX = 4.0  # streams that a non-member may open on a connection, after a burst
STREAMS_BURST_MAX = 32
TURN_FRAMES_MAX = 256  # frames of a non-member that are parsed before others get a turn
BYTE_SECONDS = 10e-9
"""The estimated processor time for one byte from or to a peer: encryption, copies."""
READ_SECONDS, STREAM_SECONDS = 0.0005, 0.001
"""The estimated processor time caused by one read, and by one stream that a peer opens."""
REPLY_BYTES_MAX = 64 * 1024  # replies owed to a peer that does not read them
WRITE_SECONDS_MAX = 5.0
PING_INTERVAL_SECONDS = 1.0
"""A peer is pinged after this much silence."""
RTT_INTERVAL_SECONDS = 5.0
"""A connection in use is pinged this often, to measure the round-trip time."""
_RESTING_PING_SECONDS = 15.0
"""The dialling side pings a resting connection after this much silence. That keeps routers'
mappings, and finds a restored founder while it still listens for partners, which it does for 20 s.
"""
_RESTING_SPARE_SECONDS = 4.0
"""The dialled side waits this much longer, so that one ping serves both."""
_PROBE_SECONDS = 2.0
"""The time in which a resting connection must answer once its peer has connected again."""
_CALLER_PING_SECONDS, _CALLER_RTT_SECONDS = 2.0, 60.0
"""The ping interval and the round-trip interval for a "caller": a non-member that dialled this
node, and sends pings itself.
"""
_CALLER_PHASES = 8
"""Callers are checked in this many staggered groups, to keep each loop iteration short."""
IDLE_PINGS_PER_SECOND_MAX = 2.0
IDLE_PINGS_BURST_MAX = 4
SILENCE_SECONDS_MAX, CALLER_SILENCE_SECONDS_MAX = 4.0, 12.0
"""A connection is closed after this many seconds of silence.

Callers get longer: a busy seller may stall, and consensus never waits for a non-member.
"""
STALL_SECONDS = 1.0  # if our own event loop stalled this long, a peer's silence is excused
_BULK_BYTES = 8 * 1024  # a peer that sends this much between two checks gets a sign of life
GO_AWAY_SECONDS_MAX = 0.2
TEARDOWN_SECONDS_MAX = 1.0


def shield_for(seconds: float) -> trio.CancelScope:
    """A scope for cleaning up: safe from cancellation, but not for longer than `seconds`."""
    return trio.CancelScope(shield=True, deadline=trio.current_time() + seconds)


class YamuxViolation(Exception):
    """The peer broke the protocol; its connection is closed."""


class BoundedYamux(Yamux):
    """One multiplexed connection; `start` runs it until it ends, for whatever reason."""

    streams: dict[int, BoundedStream]  # type: ignore[assignment]

    def __init__(self, secured_conn: Any, peer_id: ID, **options: Any) -> None:
        super().__init__(secured_conn, peer_id, **options)
        send, receive = trio.open_memory_channel[YamuxStream](INBOUND_STREAMS_MAX)
        self.new_stream_send_channel = send
        self.new_stream_receive_channel = receive
        self._wire = open_wire(secured_conn)
        self.speed = LinkSpeed()
        self.dialled = ""
        """The address at which this node dialled the peer; empty if it did not."""
        self.relay = find_relay(secured_conn)
        self.punched = ""
        """The peer's address, if the connection was made by hole punching (`punch.py`)."""
        self.last_heard = trio.current_time()
        self.activity = Activity()
        self._rested_at = -math.inf
        """The last time at which the connection rested, and the peer owed no sign of life."""
        self._probed_at = -math.inf
        self.ended_because = ""
        self.find_pace: Callable[[], RateLimiter | None] = lambda: None
        """Returns the rate limiter for reading from this peer; None for a member."""
        self.on_violation: Callable[[str], None] = lambda _reason: None
        """Called with the reason when the peer breaks the protocol, before the connection ends."""
        self.on_read: Callable[[], None] = lambda: None
        """Called after the data of one read has been passed to the streams."""
        self._polled: Polled | None = None
        """The socket's registration with the shared poller (`poller.py`), which reads members'
        sockets and idle ones. None while this connection's own task reads.
        """
        self._is_idle = False
        self._idle_pings = RateLimit(IDLE_PINGS_PER_SECOND_MAX, IDLE_PINGS_BURST_MAX)
        self._replies = bytearray()
        self._unwritten = memoryview(b"")
        """The bytes that `write_now` could not write. They go out before any others."""
        self._reply_due = trio.Event()
        self._inbound_open = self._opened_this_turn = 0
        self._stream_rate_limit = RateLimit(STREAMS_PER_SECOND_MAX, STREAMS_BURST_MAX)
        self._broken = False
        self._received_bytes = self._last_data_stream_id = 0
        """The bytes of data since the last `_confirm_bulk`, and the id of the latest's stream."""
        self._awaited_ping = 0
        self._ping_sent_at = 0.0
        self.answered_at = 0.0
        """When the last pong arrived that answered the newest ping."""

    async def start(self) -> None:
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._send_replies)
                nursery.start_soon(self._monitor_liveness)
                self._established = True
                self.event_started.set()
                await self._read_frames()
                nursery.cancel_scope.cancel()
        finally:
            self.event_started.set()
            with shield_for(TEARDOWN_SECONDS_MAX):
                await self._teardown()

    async def _read_frames(self) -> None:
        buffer = bytearray()
        try:
            while not (self._broken or self.event_shutting_down.is_set()):
                buffer += await self._wire.read(self.find_pace())
                if isinstance(self._wire, DirectWire) and (pace := self.find_pace()) is not None:
                    await self._wait_while_idle(self._wire, buffer, pace)
                if (pace := self.find_pace()) is None:
                    self._parse(buffer)
                else:
                    await self._parse_in_turns(buffer, pace)
                self.on_read()
                self.last_heard = trio.current_time()
                if pace is None and isinstance(self._wire, DirectWire) and not self._broken:
                    read = partial(self._read_now, self._wire, buffer)
                    self._polled = Polled(self._wire.fileno(), read, lambda: self.on_read())
                    await self._polled.wait()
        except YamuxViolation as error:
            self.ended_because = str(error)
            logger.warning(
                "closing the connection of %s: %s",
                self.peer_id,
                error,
                extra=about("connection_closed", peer=str(self.peer_id)),
            )
            self.on_violation(str(error))
        # Everything a peer or its network can cause while reading, decrypting or parsing ends
        # this one connection and nothing else: socket errors, InvalidTag, short reads.
        except Exception as error:
            self.ended_because = self.ended_because or f"{type(error).__name__}: {error}"
            logger.debug(
                "connection of %s ended: %r", self.peer_id, error, extra=about("connection_ended")
            )
        self.on_read()  # deliver the data that arrived before the connection ended

    def _read_now(self, wire: DirectWire, buffer: bytearray, now: float) -> None:
        if data := wire.read_now():
            buffer += data
            self._parse(buffer)
            self.last_heard = now

    async def _wait_while_idle(
        self, wire: DirectWire, buffer: bytearray, pace: RateLimiter
    ) -> None:
        """Let the shared poller answer an idle peer's pings; return when other data arrives."""

        def read(now: float) -> None:
            buffer.extend(wire.read_now(pace))
            if not self._handle_pings(buffer, now):
                polled.end()

        if self._handle_pings(buffer, trio.current_time()) and not self._broken:
            polled = self._polled = Polled(wire.fileno(), read, lambda: None)
            self._is_idle = True
            try:
                await polled.wait()
            finally:
                self._is_idle = False
                self._polled = None

    def _handle_pings(self, buffer: bytearray, now: float) -> bool:
        """Handle and remove the pings and pongs at the start of `buffer`, within a rate limit.

        Returns True if that emptied the buffer.
        """
        while len(buffer) >= HEADER_SIZE and self.can_write_now():
            version, kind, flags, _, ping_id = HEADER.unpack_from(buffer)
            if (version, kind) != (0, TYPE_PING) or not self._idle_pings.take(now):
                break
            del buffer[:HEADER_SIZE]
            self.last_heard = now
            if flags & FLAG_SYN:
                self.write_now(HEADER.pack(0, TYPE_PING, FLAG_ACK, 0, ping_id))
            else:
                self._handle_control_frame(kind, flags, 0, ping_id)
            if not buffer:
                return True
        return False

    async def _parse_in_turns(self, buffer: bytearray, pace: RateLimiter) -> None:
        """Parse a non-member's frames in portions, each of which waits for the rate limiter `pace`.

        The wait comes before the parsing, or all idle peers could be served at the same moment.
        """
        # while we wait, the peer is not timed out
        self.last_heard = math.inf
        has_more = True
        while has_more:
            await pace.wait(READ_SECONDS)
            started = time.thread_time()
            size = len(buffer)
            self._opened_this_turn = 0
            has_more = self._parse(buffer, TURN_FRAMES_MAX)
            parsed_bytes = size - len(buffer)
            estimated_s = parsed_bytes * BYTE_SECONDS + self._opened_this_turn * STREAM_SECONDS
            pace.owe(time.thread_time() - started + estimated_s)

    def _parse(self, buffer: bytearray, frames_left: float = math.inf) -> bool:
        """Handle and remove whole frames from `buffer`. True if it stopped at `frames_left`."""
        offset = 0
        end = len(buffer)
        while end - offset >= HEADER_SIZE and (frames_left := frames_left - 1) >= 0:
            version, kind, flags, stream_id, length = HEADER.unpack_from(buffer, offset)
            if version != 0 or kind > TYPE_GO_AWAY:
                raise YamuxViolation(f"unknown frame version {version} type {kind}")
            if kind == TYPE_DATA:
                if flags & FLAG_SYN:
                    self._open_inbound(stream_id)
                    # Clear SYN, since a partly received frame is parsed again later.
                    HEADER.pack_into(buffer, offset, 0, kind, flags & ~FLAG_SYN, stream_id, length)
                stream = self.streams.get(stream_id)
                allowed = DEFAULT_WINDOW_SIZE if stream is None else stream.recv_window
                if length > allowed:
                    raise YamuxViolation(f"{length} bytes on stream {stream_id}, window {allowed}")
                if end - offset - HEADER_SIZE < length:
                    break
                start = offset + HEADER_SIZE
                offset = start + length
                if stream is None:
                    continue  # closed here a moment ago; what was in flight is dropped
                if length:
                    stream.recv_window -= length
                    self._received_bytes += length
                    self._last_data_stream_id = stream_id
                    self.activity.note_read()
                    stream.accept(bytes(memoryview(buffer)[start:offset]))
                if flags:
                    self._handle_flags(stream, flags)
            else:
                offset += HEADER_SIZE
                self._handle_control_frame(kind, flags, stream_id, length)
        del buffer[:offset]
        return frames_left < 0 and not self._broken

    def _handle_control_frame(self, kind: int, flags: int, stream_id: int, length: int) -> None:
        if kind == TYPE_PING:
            if flags & FLAG_SYN:
                self.reply(TYPE_PING, FLAG_ACK, 0, length)
            elif length == self._awaited_ping:
                self.answered_at = trio.current_time()
                self._rtt = self.answered_at - self._ping_sent_at
            return
        if kind == TYPE_GO_AWAY:
            raise ConnectionClosedError("the peer closed the connection")
        if flags & FLAG_SYN:
            self._open_inbound(stream_id)
        stream = self.streams.get(stream_id)
        if stream is not None:
            stream.send_window += length
            stream._writable.set()
            self._handle_flags(stream, flags)

    def _handle_flags(self, stream: BoundedStream, flags: int) -> None:
        if flags & FLAG_RST:
            stream.mark_reset()
        elif flags & FLAG_FIN:
            stream.recv_closed = True
            stream._readable.set()
        if flags & (FLAG_RST | FLAG_FIN):
            self.forget_if_closed(stream)

    def _open_inbound(self, stream_id: int) -> None:
        has_our_parity = stream_id % 2 == self.next_stream_id % 2
        if stream_id == 0 or has_our_parity or stream_id in self.streams:
            raise YamuxViolation(f"opened stream {stream_id}, which is not the peer's to open")
        waiting = self.new_stream_send_channel.statistics().current_buffer_used
        is_limited = self.find_pace() is not None
        open_max = OTHERS_STREAMS_MAX if is_limited else INBOUND_STREAMS_MAX
        is_full = max(self._inbound_open, waiting) >= open_max
        if is_full or (is_limited and not self._stream_rate_limit.take(trio.current_time())):
            self.reply(TYPE_WINDOW_UPDATE, FLAG_RST, stream_id, 0)
            return
        stream = BoundedStream(stream_id, self, False)
        self.new_stream_send_channel.send_nowait(stream)
        self._inbound_open += 1
        self._opened_this_turn += 1
        self.streams[stream_id] = stream
        self.reply(TYPE_WINDOW_UPDATE, FLAG_ACK, stream_id, 0)

    def forget_if_closed(self, stream: BoundedStream) -> None:
        """Drop the bookkeeping of a stream whose two directions ended."""
        if stream.send_closed and stream.recv_closed:
            stream.closed = True
            if self.streams.pop(stream.stream_id, None) and not stream.is_initiator:
                self._inbound_open -= 1

    def reply(self, kind: int, flags: int, stream_id: int, length: int) -> None:
        """Queue a control frame without waiting. A peer that reads none of them is cut off."""
        if self._broken:
            return
        self._replies += HEADER.pack(0, kind, flags, stream_id, length)
        self._reply_due.set()
        if len(self._replies) > REPLY_BYTES_MAX:
            self.ended_because = "the peer asks for replies and reads none"
            self.abort()

    async def _send_replies(self) -> None:
        while True:
            await self._reply_due.wait()
            self._reply_due = trio.Event()
            try:
                await self._write_frame(b"")
            except ConnectionClosedError:
                return  # the reading task sees the closed socket and ends the connection

    def can_write_now(self) -> bool:
        return not (self._broken or self._unwritten or self._replies or self._write_lock.locked())

    def write_now(self, data: bytes) -> None:
        """Write a frame, after `can_write_now`. The reply task writes any remainder."""
        try:
            self._unwritten = self._wire.write_now(data)
        except OSError as error:
            self.ended_because = self.ended_because or f"write failed: {error}"
            self.abort()
        if self._unwritten:
            self._reply_due.set()

    async def _write_frame(self, data: bytes, seconds_max: float = WRITE_SECONDS_MAX) -> None:
        """Write owed replies and `data` in one Noise message. Raises ConnectionClosedError."""
        try:
            self._write_lock.acquire_nowait()
        except trio.WouldBlock:
            await self._write_lock.acquire()
        try:
            if self._replies:
                data = bytes(self._replies) + data
                self._replies.clear()
            if self._broken:
                raise ConnectionClosedError("the connection is closed")
            if self._unwritten:
                await self._write_rest(seconds_max)
            if data:
                self._unwritten = self._wire.write_now(data)
            if self._unwritten:
                await self._write_rest(seconds_max)
        except ConnectionClosedError as error:
            self.ended_because = self.ended_because or str(error)
            self.abort()
            raise
        except Exception as error:  # socket errors come in many types; all end the connection
            self.abort()
            raise ConnectionClosedError(f"write failed: {error}") from error
        finally:
            self._write_lock.release()

    async def _write_rest(self, seconds_max: float) -> None:
        # Half a Noise message would spoil all that follow, so cancelling waits for the end.
        with shield_for(seconds_max) as scope:
            await self._wire.write_rest(self._unwritten)
        if scope.cancelled_caught:
            raise ConnectionClosedError(f"the peer read no data for {seconds_max} s")
        self._unwritten = memoryview(b"")

    async def _monitor_liveness(self) -> None:
        """Ping the peer when due, and close the connection if it stays silent."""
        group = self.peer_id.to_bytes()[-1] % _CALLER_PHASES
        phase = group / _CALLER_PHASES
        while True:
            ping_interval_s = PING_INTERVAL_SECONDS
            rtt_interval_s = RTT_INTERVAL_SECONDS
            silence_max_s = SILENCE_SECONDS_MAX
            due = find_beat(ping_interval_s)
            if self._ping_sent_at and self._is_caller():
                ping_interval_s = _CALLER_PING_SECONDS
                rtt_interval_s = _CALLER_RTT_SECONDS
                due = find_beat(ping_interval_s, phase)
                silence_max_s = CALLER_SILENCE_SECONDS_MAX
            await trio.sleep_until(due)
            if (now := trio.current_time()) - due > STALL_SECONDS:
                self.last_heard = now
                self.activity.wake(now)
            self.activity.update(now)
            if self.activity.is_idle(now) and not self._awaits_answer():
                self._rested_at = now
                spare_s = 0 if self.is_initiator_value else _RESTING_SPARE_SECONDS
                ping_interval_s = _RESTING_PING_SECONDS + spare_s
                rtt_interval_s = _CALLER_RTT_SECONDS
            if self._probed_at > self.last_heard:
                silence_max_s = _PROBE_SECONDS
            if self.measure_silence() > silence_max_s:
                self.ended_because = f"silent for {silence_max_s:.0f} s"
                logger.info(
                    "closing the connection of %s: %s",
                    self.peer_id,
                    self.ended_because,
                    extra=about("connection_closed", peer=str(self.peer_id)),
                )
                self.abort()
                return
            if self._polled is not None and not self._is_idle and self.find_pace() is not None:
                self._polled.end()  # the peer is no longer a member: rate-limit its reads
            if (
                now - self.last_heard >= ping_interval_s
                or now - self._ping_sent_at >= rtt_interval_s
            ):
                self.ping(now)
            self._confirm_bulk()

    def _is_caller(self) -> bool:
        """Whether the peer is a non-member that dialled this node."""
        return not self.is_initiator_value and self.find_pace() is not None

    def _awaits_answer(self) -> bool:
        return max(self._ping_sent_at, self.activity.written_at) > self.last_heard

    def measure_silence(self) -> float:
        """The seconds for which the peer has been silent, not counting time out of use."""
        return trio.current_time() - max(self.last_heard, self._rested_at)

    def _confirm_bulk(self) -> None:
        """Send an empty window update to a peer that is sending much data.

        On a slow line the peer's pings queue behind its data, so it would take this node for dead.
        """
        if self._received_bytes >= _BULK_BYTES:
            self.reply(TYPE_WINDOW_UPDATE, 0, self._last_data_stream_id, 0)
        self._received_bytes = 0

    def expect_more(self, size: int) -> None:
        """Note that the peer has sent `size` bytes that this node asked for."""
        if isinstance(self._wire, DirectWire):
            self._wire.expect_more(size)

    def end_if_silent(self) -> None:
        """Cut this connection if it has been silent too long. Called when its peer dials again."""
        now = trio.current_time()
        if self.measure_silence() > SILENCE_SECONDS_MAX:
            self.ended_because = "silent, and the peer has connected again"
            self.abort()
        elif now - self.last_heard > SILENCE_SECONDS_MAX and self._probed_at < self.last_heard:
            # The connection rests, so its silence proves nothing yet.
            self._probed_at = now
            self._rested_at = now
            self.ping(now)

    def ping(self, now: float) -> None:
        """Send a ping, queued behind all data written so far, to measure the round trip."""
        self._awaited_ping = (self._awaited_ping + 1) & 0xFFFFFFFF
        self._ping_sent_at = now
        self.reply(TYPE_PING, FLAG_SYN, 0, self._awaited_ping)

    async def open_stream(self) -> YamuxStream:
        if self.event_shutting_down.is_set():
            raise MuxedConnUnavailable("the connection is closed")
        stream = BoundedStream(self.next_stream_id, self, True)
        self.next_stream_id += 2
        self.streams[stream.stream_id] = stream
        self.reply(TYPE_WINDOW_UPDATE, FLAG_SYN, stream.stream_id, 0)
        await trio.lowlevel.checkpoint()
        return stream

    def abort(self) -> None:
        """Cut the connection at once, without a goodbye; the reading task cleans up."""
        self._broken = True
        if self._polled is not None:
            self._polled.end()
        cut(self.secured_conn)

    async def close(self, error_code: int = GO_AWAY_NORMAL) -> None:
        if not self._broken and not self._write_lock.locked():
            goodbye = HEADER.pack(0, TYPE_GO_AWAY, 0, 0, error_code)
            with suppress(ConnectionClosedError):  # the peer left first
                await self._write_frame(goodbye, GO_AWAY_SECONDS_MAX)
        await self._teardown()

    async def _teardown(self) -> None:
        if self.event_shutting_down.is_set():
            return
        self.event_shutting_down.set()
        self.abort()
        self.new_stream_send_channel.close()
        for stream in tuple(self.streams.values()):
            # Bytes that arrived before the end stay readable; then the reader sees a reset.
            stream.closed = stream.send_closed = stream.recv_closed = stream.reset_received = True
            stream.wake()
        self.streams.clear()
        self._inbound_open = 0
        self.event_closed.set()
        if self.on_close is not None:
            await self.on_close()
