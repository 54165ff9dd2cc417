"""A link: this node's outgoing stream to one peer, with redialling and a bounded queue."""

import logging
import math
import random
from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import trio
from libp2p.stream_muxer.exceptions import MuxedStreamError

from identity.keys import compute_peer_id
from node.logger.lines import about
from node.network.links.backlog import FrameBacklog
from node.network.links.circuit import is_circuit
from node.network.links.dial_race import dial_any
from node.network.links.framing import OutQueue
from node.network.links.host import Libp2pHost
from node.network.links.rate import RateLimit, RateLimiter
from node.network.links.stream import BoundedStream
from node.network.links.swarm import DialError, TurnedAway
from node.network.links.yamux import shield_for
from node.text.causes import name_cause

logger = logging.getLogger("econode.links")

RETRY_SECONDS_MIN = 0.1
RETRY_SECONDS_MAX = 1.5  # a peer that returns is found within two seconds
RETRY_SLOW_SECONDS_MAX = 15.0  # ... unless it was unreachable for AWAY_SECONDS
AWAY_SECONDS = 300.0  # an outage this long switches to slow retries
_AWAITED_RETRY_SECONDS_MAX = (
    3.0  # the longest pause before dialling a peer that a feature waits for
)
SETTLED_SECONDS = 5.0  # a stream that lasted this long resets the backoff
STALE_SECONDS = 10.0  # queued frames are dropped when the peer is absent this long
RESET_SECONDS_MAX = 1.0
SEEK_SECONDS = 60.0
"""While a link goes through a relay, the interval between attempts to connect directly."""
EARLY_REDIAL_SECONDS = 15.0
EARLY_REDIAL_BURST_MAX = 4
"""The rate limit on early redials, which a peer can trigger by announcing new addresses: one in
EARLY_REDIAL_SECONDS, after a burst of EARLY_REDIAL_BURST_MAX.
"""


@dataclass(frozen=True, slots=True)
class LinkInfo:
    """The state of one link; counters since the link exists, rtt in milliseconds."""

    peer: bytes
    multiaddr: str
    connected: bool
    rtt_ms: float | None
    frames_in: int
    frames_out: int
    bytes_in: int
    bytes_out: int
    drops: int
    last_error: str
    queued_bytes: int


class PeerLink:
    """One peer's addresses, outgoing queue and counters. `keep` maintains its stream."""

    def __init__(
        self,
        peer: bytes,
        on_change: Callable[[bool], None] = lambda _is_up: None,
        on_refused: Callable[[], None] = lambda: None,
        is_patient: Callable[[], bool] = lambda: False,
        is_awaited: Callable[[], bool] = lambda: False,
    ) -> None:
        """`on_change` is called when the stream opens (True) and when it ends (False).

        `on_refused` is called when a lost stream could not be reopened at once. While
        `is_patient()` is true, a peer that accepts a connection and then closes it (probably
        because it is full) is redialled less often. While `is_awaited()` is true, a peer is
        redialled every few seconds even after a long absence.
        """
        self._is_awaited = is_awaited
        self._backs_off_when_full = is_patient
        self._was_turned_away = False
        self.peer = peer
        self._on_change = on_change
        self._on_refused = on_refused
        self._streams_opened = 0  # the number of streams opened so far
        self.addresses: tuple[str, ...] = ()
        """The peer's addresses, the preferred ones first."""
        self.queue = OutQueue()
        self.is_running = False
        self.frames_in = self.frames_out = self.bytes_in = self.bytes_out = self.drops = 0
        self.last_error = ""
        self._queued = trio.Event()
        self._dial_now = trio.Event()
        self._scope: trio.CancelScope | None = None
        self._connection: Any = None  # the one our stream runs on
        self._idle_stream: BoundedStream | None = None
        """The stream, while its task has nothing to write."""
        self._backlog: FrameBacklog | None = None
        self._redial_limit = RateLimit(1 / EARLY_REDIAL_SECONDS, EARLY_REDIAL_BURST_MAX)
        self._direct_dial_pace = RateLimiter(
            1 / EARLY_REDIAL_SECONDS, EARLY_REDIAL_SECONDS * EARLY_REDIAL_BURST_MAX
        )

    @property
    def connection(self) -> Any:
        """The libp2p connection that carries this peer's messages; None while the peer is not
        connected."""
        return self._connection

    def send(self, frame: bytes, *, until_flush: bool = False) -> bool:
        """Queue `frame`; False and a counted drop when the queue is full."""
        if not self.queue.put(frame):
            self.drops += 1
            return False
        if not until_flush:
            self._queued.set()
        return True

    def flush(self) -> None:
        """Write the queued frames now if that cannot block; otherwise wake the link's task."""
        if not self.queue:
            return
        if self._idle_stream is None or not self._idle_stream.can_write_now(
            self.queue.count_wire_bytes()
        ):
            self._queued.set()
            return
        data, count = self._dequeue()
        self._idle_stream.write_now(data)
        self.frames_out += count
        self.bytes_out += len(data)

    def has_room(self) -> bool:
        """Whether a long frame may be resent now: the stream is idle, and earlier long frames have
        arrived (`node/network/links/backlog.py`).
        """
        return (
            self._idle_stream is not None and self._backlog is not None and self._backlog.is_gone()
        )

    def _dequeue(self) -> tuple[bytes, int]:
        assert self._backlog is not None
        data, count = self.queue.take()
        self._backlog.note(len(data))
        return data, count

    def poke(self) -> None:
        """Cut the backoff short, so that the next dial happens at once."""
        self._dial_now.set()

    def set_addresses(self, addresses: tuple[str, ...]) -> None:
        """Replace the peer's addresses, and redial at once unless that exceeds the rate limit."""
        self.addresses = addresses
        if self.is_running and self._redial_limit.take(trio.current_time()):
            self.poke()

    def interrupt(self) -> None:
        """Cancel the current attempt or stream, so that `keep` starts its loop again."""
        self.poke()
        if self._scope is not None:
            self._scope.cancel()

    def describe(self) -> LinkInfo:
        muxed = self._connection.muxed_conn if self._connection is not None else None
        rtt = muxed.rtt() if muxed else 0
        address = self.addresses[0] if self.addresses else ""
        if muxed:
            address = muxed.relay or muxed.punched or muxed.dialled or address
        return LinkInfo(
            self.peer,
            address,
            self._connection is not None,
            rtt * 1000 if rtt else None,
            self.frames_in,
            self.frames_out,
            self.bytes_in,
            self.bytes_out,
            self.drops,
            self.last_error,
            self.queue.bytes,
        )

    async def keep(self, host: Libp2pHost, protocol: str, allow: Callable[[bytes], bool]) -> None:
        """Keep a stream open to the peer, and reopen it whenever it ends.

        A peer without known addresses is served only while it is connected and `allow` accepts it;
        then this returns. At most once in SETTLED_SECONDS, a lost stream is retried without a
        pause, to tell a dead peer from a brief failure.
        """
        failures = 0
        lost_at = trio.current_time()
        is_instant_retry = False
        instant_retry_at = -math.inf
        try:
            while True:
                connection = host.get_connection(self.peer)
                if not self.addresses and (connection is None or not allow(self.peer)):
                    return
                self._dial_now = trio.Event()
                began = trio.current_time()
                streams_before = self._streams_opened
                with trio.CancelScope() as self._scope:
                    await self._run_stream(host, protocol, connection)
                now = trio.current_time()
                was_up = self._streams_opened > streams_before
                if is_instant_retry and not was_up:
                    self._on_refused()
                if was_up and now - began > SETTLED_SECONDS:
                    failures = 0
                    lost_at = now
                elif not is_instant_retry:
                    failures += 1
                if now - lost_at > STALE_SECONDS:
                    self.drops += self.queue.clear()
                is_instant_retry = was_up and now - instant_retry_at > SETTLED_SECONDS
                if is_instant_retry:
                    instant_retry_at = now
                    continue
                is_peer_full = self._was_turned_away and self._backs_off_when_full()
                pause_s = compute_retry(failures, now - lost_at, is_peer_full)
                if self._is_awaited() and not is_peer_full:
                    pause_s = min(pause_s, _AWAITED_RETRY_SECONDS_MAX)
                with trio.move_on_after(pause_s):
                    await self._dial_now.wait()
        finally:
            self.drops += self.queue.clear()

    async def _run_stream(self, host: Libp2pHost, protocol: str, connection: Any) -> None:
        stream = None
        self._was_turned_away = False
        try:
            if connection is None:
                connection = await dial_any(host, self.peer, self.addresses)
            stream = await host.open_stream(connection, protocol)
            logger.info(
                "linked to %s",
                compute_peer_id(self.peer),
                extra=about("link_up", peer=compute_peer_id(self.peer)),
            )
            self._connection, self._backlog = connection, FrameBacklog(connection.muxed_conn)
            self.last_error = ""
            self._streams_opened += 1
            self._on_change(True)
            await self._run_write_loop(host, stream.muxed_stream)
        except* DialError as errors:
            self.last_error = str(errors.exceptions[0])
            self._was_turned_away = isinstance(errors.exceptions[0], TurnedAway)
            logger.debug(
                "no link to %s: %s",
                compute_peer_id(self.peer),
                self.last_error,
                extra=about("link_failed", peer=compute_peer_id(self.peer)),
            )
        # libp2p reports a closed connection with many error types, and all mean: try again. The
        # error may arrive in an exception group together with this link's cancellation.
        except* Exception as errors:
            self.last_error = name_cause(errors)
            logger.debug(
                "link to %s failed",
                compute_peer_id(self.peer),
                exc_info=True,
                extra=about("link_failed", peer=compute_peer_id(self.peer)),
            )
        finally:
            if stream is None and connection is not None:
                self._was_turned_away = bool(connection.muxed_conn.ended_because)
            if self._connection is not None:
                self.last_error = connection.muxed_conn.ended_because or self.last_error
                self._connection = None
                self._on_change(False)
                logger.info(
                    "link to %s lost: %s",
                    compute_peer_id(self.peer),
                    self.last_error,
                    extra=about("link_down", peer=compute_peer_id(self.peer)),
                )
            if stream is not None:
                with shield_for(RESET_SECONDS_MAX):
                    await stream.reset()

    async def _retry_direct_dials(self, host: Libp2pHost) -> None:
        """Keep trying the peer's direct addresses while the link is relayed.

        A direct connection closes the relayed ones (`node/network/links/swarm.py`), which ends this
        task.
        """
        try:
            while True:
                await self._direct_dial_pace.wait(1)
                self._dial_now = trio.Event()
                for address in self.addresses:
                    if not is_circuit(address):
                        with suppress(DialError):
                            await host.dial(self.peer, address)
                with trio.move_on_after(SEEK_SECONDS):
                    await self._dial_now.wait()
        finally:
            if host.get_direct(self.peer) is not None:  # reopen the stream directly, at once
                self.poke()

    async def _run_write_loop(self, host: Libp2pHost, stream: Any) -> None:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(self._watch_end, stream, nursery.cancel_scope)
            if self._connection.muxed_conn.relay:
                nursery.start_soon(self._retry_direct_dials, host)
            while True:
                while not self.queue:
                    self._queued = trio.Event()
                    self._idle_stream = stream
                    try:
                        await self._queued.wait()
                    finally:
                        self._idle_stream = None
                data, count = self._dequeue()
                try:
                    await stream.write(data)
                except BaseException:  # also when cancelled: these frames are lost
                    self.drops += count
                    raise
                self.frames_out += count
                self.bytes_out += len(data)

    async def _watch_end(self, stream: Any, scope: trio.CancelScope) -> None:
        """Cancel `scope` when the peer ends our stream, or writes on it: the stream is one-way."""
        try:
            await stream.read(1)
            self.last_error = "the peer wrote on a one-way stream"
        except MuxedStreamError as error:
            self.last_error = f"the peer ended the stream: {error}"
        scope.cancel()


def compute_retry(failures: int, away_seconds: float, is_crowded: bool = False) -> float:
    """Seconds before the next dial: exponential backoff with jitter.

    A full peer (`is_crowded`) is dialled seldom and at scattered times. Otherwise refusing a
    thousand callers would take all its time.
    """
    backoff_s = RETRY_SECONDS_MIN * 2 ** min(failures, 10)
    if is_crowded:
        longest = min(RETRY_SLOW_SECONDS_MAX, backoff_s)
        return longest * random.uniform(0.2, 1.0)
    limit = RETRY_SLOW_SECONDS_MAX if away_seconds > AWAY_SECONDS else RETRY_SECONDS_MAX
    return min(limit, backoff_s) * random.uniform(0.7, 1.0)
