"""A relay for peers that cannot dial each other: circuit relay v2, within limits.

Any account may hold one reservation (a "place"), and may open a circuit, a relayed connection, to a
peer that holds one. Committee members come first: reservations and circuits of other accounts
("guests") give way to theirs, and all guests share one bandwidth limit. There is at most one
circuit from one peer to another, so nobody can use up another peer's circuits. A standalone
relay also serves keys that it does not know as accounts, and those give way to accounts.

The library's relay (py-libp2p 0.8.1) does not fit: see docs/adr/0033-relays.md.
"""

import logging
import time
from collections.abc import Callable
from dataclasses import dataclass, field
from enum import IntEnum
from typing import Any
from weakref import WeakValueDictionary

import trio
from libp2p.peer.id import ID
from libp2p.relay.circuit_v2.pb.circuit_pb2 import (
    HopMessage,
    Limit,
    PeerId,
    Reservation,
    Status,
    StopMessage,
)
from libp2p.stream_muxer.exceptions import MuxedStreamError
from multiaddr import Multiaddr  # type: ignore[import-untyped]

from identity.keys import compute_peer_id
from node.home.addresses import format_tcp_address
from node.home.config import RelaySection
from node.logger.lines import about
from node.network.links.circuit import STOP_PROTOCOL, receive_message, send_message
from node.network.links.host import Libp2pHost
from node.network.links.peer_ids import make_peer_id, read_public_key
from node.network.links.rate import RateLimiter
from node.network.links.yamux import shield_for

logger = logging.getLogger("econode.links")

PLACE_SECONDS = 3600  # lifetime of a reservation
ANSWER_SECONDS_MAX = 5.0
RESET_SECONDS_MAX = 1.0
COPY_BYTES = 64 * 1024
_GUESTS = b""
"""The key of the bandwidth limit that all guests share."""


@dataclass(frozen=True, slots=True)
class RelayLimits:
    """The limits of a relay.

    `places`: reservations in all. `circuits`: circuits of one peer. `bytes_per_s`: the rate of each
    member, and of all other accounts together. `seconds`: the lifetime of one circuit.
    """

    places: int
    circuits: int
    bytes_per_s: int
    seconds: int


def read_limits(settings: RelaySection) -> RelayLimits:
    return RelayLimits(
        places=settings.peers_max,
        circuits=settings.peer_circuits_max,
        bytes_per_s=settings.peer_bytes_per_s,
        seconds=settings.circuit_hours * 3600,
    )


class _Rank(IntEnum):
    STRANGER = 0
    GUEST = 1
    MEMBER = 2


@dataclass(eq=False, slots=True)
class _Circuit:
    source: bytes
    target: bytes
    scope: trio.CancelScope = field(default_factory=trio.CancelScope)


class Relay:
    """The relay service. `serve` handles the streams of its protocol.

    Args:
        is_member: whose places and circuits come first.
        allow: who may have a place, and connect to those who have one.
        is_dialable: whether others can dial this node, as they must.
        is_account: which of the allowed keys come next after members.
    """

    def __init__(
        self,
        host: Libp2pHost,
        limits: RelayLimits,
        *,
        is_member: Callable[[bytes], bool],
        allow: Callable[[bytes], bool],
        is_dialable: Callable[[], bool],
        is_account: Callable[[bytes], bool] = lambda _peer: True,
    ) -> None:
        self._host = host
        self._limits = limits
        self._is_member = is_member
        self._is_account = is_account
        self._allow = allow
        self._is_dialable = is_dialable
        self._reservations: dict[bytes, float] = {}  # when each reservation expires
        self._circuits: dict[_Circuit, None] = {}  # oldest first
        self._bandwidth_limiters: WeakValueDictionary[bytes, RateLimiter] = WeakValueDictionary()

    async def serve(self, stream: Any) -> None:
        """Answer one request. For a circuit, this returns only when the circuit ends."""
        peer = read_public_key(stream.muxed_conn.peer_id)
        try:
            with trio.fail_after(ANSWER_SECONDS_MAX):
                request = await receive_message(stream, HopMessage)
            if peer is None or stream.muxed_conn.relay or not self._allow(peer):
                await _send_status(stream, Status.PERMISSION_DENIED)
            elif request.type == HopMessage.RESERVE:
                await self._reserve(stream, peer)
            elif request.type == HopMessage.CONNECT:
                await self._connect(stream, peer, request.peer.id)
            else:
                await _send_status(stream, Status.UNEXPECTED_MESSAGE)
        finally:
            with shield_for(RESET_SECONDS_MAX):
                await stream.close()

    def _rank(self, peer: bytes) -> _Rank:
        if self._is_member(peer):
            return _Rank.MEMBER
        return _Rank.GUEST if self._is_account(peer) else _Rank.STRANGER

    def _rank_circuit(self, circuit: _Circuit) -> _Rank:
        return min(self._rank(circuit.source), self._rank(circuit.target))

    # -- reservations ----------------------------------------------------------------------

    async def _reserve(self, stream: Any, peer: bytes) -> None:
        self._reservations = {
            key: until for key, until in self._reservations.items() if self._has_reservation(key)
        }
        if not self._is_dialable() or not self._make_room_for_reservation(peer):
            await _send_status(stream, Status.RESERVATION_REFUSED)
            return
        self._reservations[peer] = trio.current_time() + PLACE_SECONDS
        addresses = [address.to_bytes() for address in self._host.libp2p.get_addrs()]
        reservation = Reservation(expire=int(time.time()) + PLACE_SECONDS, addrs=addresses)
        await _send_status(stream, Status.OK, reservation=reservation, limit=self._make_limit())

    def _make_room_for_reservation(self, peer: bytes) -> bool:
        """Whether the peer can have a reservation, if necessary that of a lower rank."""
        if peer in self._reservations or len(self._reservations) < self._limits.places:
            return True
        lowest = min(reversed(self._reservations), key=self._rank, default=None)
        if lowest is None or self._rank(lowest) >= self._rank(peer):
            return False
        del self._reservations[lowest]
        for circuit in [existing for existing in self._circuits if existing.target == lowest]:
            self._close_circuit(circuit)
        return True

    def _has_reservation(self, peer: bytes) -> bool:
        """Whether the peer has an unexpired reservation and is still connected."""
        is_current = self._reservations.get(peer, 0.0) > trio.current_time()
        return is_current and self._host.get_direct(peer) is not None

    def _make_limit(self) -> Limit:
        return Limit(duration=self._limits.seconds)

    # -- circuits --------------------------------------------------------------------------

    async def _connect(self, stream: Any, source: bytes, target_id: bytes) -> None:
        target = read_public_key(ID(target_id))
        if target is None or not self._has_reservation(target):
            await _send_status(stream, Status.NO_RESERVATION)
            return
        circuit = _Circuit(source, target)
        if not self._make_room_for_circuit(circuit):
            await _send_status(stream, Status.RESOURCE_LIMIT_EXCEEDED)
            return
        self._circuits[circuit] = None
        circuit.scope.deadline = trio.current_time() + self._limits.seconds
        try:
            with circuit.scope:
                await self._run_circuit(stream, circuit)
        finally:
            self._circuits.pop(circuit, None)

    def _make_room_for_circuit(self, new_circuit: _Circuit) -> bool:
        """Make room for the circuit `new_circuit`, and return whether that succeeded.

        An earlier circuit with the same source and target is closed. If either peer is at its limit
        of circuits, its oldest circuit of the lowest rank is closed, too, unless that one is
        between members or outranks the new one.
        """
        for other in tuple(self._circuits):
            if (other.source, other.target) == (new_circuit.source, new_circuit.target):
                self._close_circuit(other)
        for peer in (new_circuit.source, new_circuit.target):
            in_use = [
                existing
                for existing in self._circuits
                if peer in (existing.source, existing.target)
            ]
            if len(in_use) >= self._limits.circuits:
                lowest = min(in_use, key=self._rank_circuit)
                rank = self._rank_circuit(lowest)
                if rank is _Rank.MEMBER or rank > self._rank_circuit(new_circuit):
                    return False
                self._close_circuit(lowest)
        return True

    def _close_circuit(self, circuit: _Circuit) -> None:
        del self._circuits[circuit]
        circuit.scope.cancel()

    async def _run_circuit(self, stream: Any, circuit: _Circuit) -> None:
        target_stream = None
        try:
            try:
                with trio.fail_after(ANSWER_SECONDS_MAX):
                    target_stream = await self._open_target_stream(
                        circuit, _describe(circuit.source, stream)
                    )
            except Exception as error:  # the target can cause any type of error
                logger.debug("no circuit: %r", error, extra=about("circuit_failed"))
                await _send_status(stream, Status.CONNECTION_FAILED)
                return
            target = _describe(circuit.target, target_stream)
            await _send_status(stream, Status.OK, peer=target, limit=self._make_limit())
            names = (compute_peer_id(circuit.source), compute_peer_id(circuit.target))
            logger.info(
                "relaying from %s to %s",
                *names,
                extra=about("relaying", peer=names[0], to=names[1]),
            )
            async with trio.open_nursery() as nursery:
                for sender, reader, writer in (
                    (circuit.source, stream, target_stream),
                    (circuit.target, target_stream, stream),
                ):
                    payer = sender if self._is_member(sender) else _GUESTS
                    pace = self._bandwidth_limiters.setdefault(
                        payer, RateLimiter(self._limits.bytes_per_s)
                    )
                    nursery.start_soon(
                        _copy, reader.muxed_stream, writer.muxed_stream, pace, nursery.cancel_scope
                    )
        finally:
            if target_stream is not None:
                with shield_for(RESET_SECONDS_MAX):
                    await target_stream.reset()
                    await stream.reset()

    async def _open_target_stream(self, circuit: _Circuit, source: PeerId) -> Any:
        """Open a stream to the circuit's target, and get its consent. Raises many types."""
        stream = await self._host.open_stream(self._host.get_direct(circuit.target), STOP_PROTOCOL)
        try:
            await send_message(
                stream,
                StopMessage(type=StopMessage.CONNECT, peer=source, limit=self._make_limit()),
            )
            answer = await receive_message(stream, StopMessage)
            if answer.status != Status.OK:
                raise ValueError(
                    f"the target peer refused the connection: {Status.Name(answer.status)}"
                )
        except BaseException:  # also when cancelled
            with shield_for(RESET_SECONDS_MAX):
                await stream.reset()
            raise
        return stream


def _describe(peer: bytes, stream: Any) -> PeerId:
    """Describe one end of a circuit to the other, with the address that hole punching needs."""
    remote = stream.get_remote_address()
    addresses = [Multiaddr(format_tcp_address(*remote)).to_bytes()] if remote else []
    return PeerId(id=make_peer_id(peer).to_bytes(), addrs=addresses)


async def _copy(source: Any, sink: Any, pace: RateLimiter, scope: trio.CancelScope) -> None:
    """Copy bytes from `source` to `sink`. When either ends, end the whole circuit."""
    try:
        while True:
            data = await source.read(COPY_BYTES)
            await pace.wait(len(data))
            await sink.write(data)
    except MuxedStreamError:
        scope.cancel()


async def _send_status(stream: Any, status: Any, **fields: Any) -> None:
    with trio.fail_after(ANSWER_SECONDS_MAX):
        await send_message(stream, HopMessage(type=HopMessage.STATUS, status=status, **fields))
