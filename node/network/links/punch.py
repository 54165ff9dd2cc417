"""A direct connection between two peers whose routers let nobody in: hole punching over TCP.

Both connect to each other at the same moment, so that each router takes the other's first packet
for an answer. That needs a port whose address outside the router is known. Each node takes the
local port of its connection to the relay, which sees that address, so the port that it listens on
is not shared. Routers that choose another outside port for each destination spoil this: the link
then stays on the relay, and the pause before the next attempt grows.

Protocol: the libp2p specification of DCUtR. There the peer that was called over the relay asks for
the attempt. Our nodes call each other, so here the one with the smaller key asks.
"""

import ipaddress
import logging
import random
import re
from collections.abc import Callable, Collection
from contextlib import suppress
from dataclasses import dataclass
from typing import Any

import trio
from libp2p.identity.identify.identify import ID as IDENTIFY_PROTOCOL
from libp2p.identity.identify.pb.identify_pb2 import Identify
from libp2p.io.trio import TrioTCPStream
from libp2p.network.connection.raw_connection import RawConnection
from libp2p.relay.circuit_v2.pb.dcutr_pb2 import HolePunch
from multiaddr import Multiaddr  # type: ignore[import-untyped]

from identity.keys import compute_peer_id
from node.home.addresses import format_tcp_address
from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.ports import share_port
from node.network.links.circuit import receive_message, send_message
from node.network.links.host import DIAL_SECONDS_MAX, Libp2pHost
from node.network.links.peer_ids import make_peer_id, read_public_key
from node.network.links.swarm import DialError
from node.network.links.wire import find_tcp
from node.network.links.yamux import shield_for
from node.text.causes import name_cause
from protocols.bounded import put_newest

logger = logging.getLogger("econode.links")

PUNCH_PROTOCOL = "/libp2p/dcutr"
LOOK_SECONDS = 2.0  # interval between scans for relayed peers
AGREE_SECONDS_MAX = 5.0  # timeout for an exchange of addresses
MEET_SECONDS_MAX = 3.0  # timeout for the simultaneous connect
AGAIN_SECONDS = 0.02
"""The mean pause between attempts to connect. Retries are needed because some routers refuse a
packet that comes too early, instead of dropping it.
"""
PAUSE_SECONDS_MIN = 60.0
PAUSE_SECONDS_MAX = 3600.0
ASKED_SECONDS_MIN = 30.0  # least time between two attempts that one peer requests
RESET_SECONDS_MAX = 1.0
PORT_MIN = 1024
_REMEMBERED_PEERS = 1_024
_IPV4_MULTIADDR = re.compile(r"/ip4/([0-9.]+)/tcp/([0-9]+)")

Place = tuple[str, int]
"""An IP address and a TCP port."""


@dataclass(slots=True)
class _Backoff:
    """The backoff for one peer: when its pause ends, and the pause's length."""

    ends_at: float = 0.0
    seconds: float = PAUSE_SECONDS_MIN


class Puncher:
    """Replaces relayed connections with direct ones.

    `own` is this node's key. `list_linked` returns the peers to try.
    """

    def __init__(
        self, host: Libp2pHost, own: bytes, list_linked: Callable[[], Collection[bytes]]
    ) -> None:
        self._host = host
        self._own_key = own
        self._list_linked = list_linked
        self._backoffs: dict[bytes, _Backoff] = {}

    async def run(self) -> None:
        """Until cancelled, try hole punching with each relayed peer in turn."""
        while True:
            for peer in self._list_linked():
                connection = self._host.get_connection(peer)
                if self._own_key < peer and self._track_and_check_due(peer, connection):
                    backoff = self._backoffs[peer]
                    is_connected = await self._attempt_punch(peer, connection)
                    longer = min(backoff.seconds * 2, PAUSE_SECONDS_MAX)
                    backoff.seconds = PAUSE_SECONDS_MIN if is_connected else longer
                    backoff.ends_at = trio.current_time() + backoff.seconds
            await await_beat(LOOK_SECONDS)

    async def answer(self, stream: Any) -> None:
        """Take part in a hole punching attempt that a peer requests over a relayed connection."""
        peer = read_public_key(stream.muxed_conn.peer_id)
        connection = self._host.swarm.find(stream.muxed_conn)
        if (
            peer is not None
            and peer < self._own_key
            and self._track_and_check_due(peer, connection)
        ):
            self._backoffs[peer].ends_at = trio.current_time() + ASKED_SECONDS_MIN
            await self._attempt_punch(peer, connection, request_stream=stream)
        else:
            await stream.reset()

    def _track_and_check_due(self, peer: bytes, connection: Any) -> bool:
        """Whether the peer is linked through a relay, and its backoff is over.

        Creates the backoff entry of such a peer, or marks it as recently used.
        """
        if connection is None or not connection.muxed_conn.relay:
            return False
        if peer not in self._list_linked():
            return False
        put_newest(self._backoffs, peer, self._backoffs.get(peer) or _Backoff(), _REMEMBERED_PEERS)
        return trio.current_time() >= self._backoffs[peer].ends_at

    async def _attempt_punch(self, peer: bytes, relayed: Any, request_stream: Any = None) -> bool:
        """Make one hole punching attempt, and return whether it gave a direct connection.

        `request_stream` carries the peer's request; it is None if this node initiates the attempt.
        """
        stream = request_stream
        name = compute_peer_id(peer)
        try:
            circuit = find_tcp(relayed.muxed_conn.secured_conn)
            target = read_place(circuit.peer_place)
            own_address = await ask_observed_address(
                self._host, self._host.swarm.find(circuit.carrier)
            )
            source = _reuse_relay_port(circuit.carrier)
            stream = stream or await self._host.open_stream(relayed, PUNCH_PROTOCOL)
            with trio.fail_after(AGREE_SECONDS_MAX):
                synchronize = _answer_sync if request_stream else _initiate_sync
                claimed_addresses = await synchronize(stream, own_address)
            if circuit.peer_place not in claimed_addresses:
                raise DialError("the peer claims another address than the one the relay sees")
            direct = await _connect(source, target)
            # In DCUtR, the peer that answers the request is the client of the handshake.
            await adopt_connection(self._host, peer, direct, target, is_client=bool(request_stream))
        except Exception as error:  # as in `Libp2pHost.dial`; the link stays on its relay
            cause = name_cause(error)
            logger.debug(
                "no direct way to %s: %s", name, cause, extra=about("not_punched", peer=name)
            )
            return False
        finally:
            if stream is not None:
                with shield_for(RESET_SECONDS_MAX):
                    await stream.reset()
        logger.info("%s needs no relay any more", name, extra=about("punched", peer=name))
        return True


async def adopt_connection(
    host: Libp2pHost, peer: bytes, stream: trio.SocketStream, target: Place, *, is_client: bool
) -> None:
    """Do the handshakes on a connection that both sides have opened. Raises many types."""
    raw = RawConnection(TrioTCPStream(stream), is_client)
    peer_id = make_peer_id(peer)
    try:
        with trio.fail_after(DIAL_SECONDS_MAX):
            secured = await host.swarm.upgrader.upgrade_security(raw, is_client, peer_id)
            if secured.get_remote_peer() != peer_id:
                raise DialError("another peer answered at that address")
            muxed: Any = await host.swarm.upgrader.upgrade_connection(secured, peer_id)
            muxed.punched = format_tcp_address(*target)
            # an inbound connection wakes the peer's link
            await host.swarm.add_conn(muxed, "inbound")
    except BaseException:  # also when cancelled
        with shield_for(RESET_SECONDS_MAX):
            await raw.close()
        raise


async def ask_observed_address(host: Libp2pHost, connection: Any) -> bytes:
    """Ask a peer for the address from which it sees this connection come. Raises many types."""
    with trio.fail_after(AGREE_SECONDS_MAX):
        stream = await host.open_stream(connection, IDENTIFY_PROTOCOL)
        try:
            return (await receive_message(stream, Identify)).observed_addr
        finally:
            with shield_for(RESET_SECONDS_MAX):
                await stream.reset()


def read_place(address: bytes) -> Place:
    """Parse a peer's outside address into host and port. Raises ValueError if it is unusable."""
    match = _IPV4_MULTIADDR.fullmatch(str(Multiaddr(address))) if address else None
    if match is None:
        raise ValueError("the relay does not say where the peer is")
    host = ipaddress.IPv4Address(match[1])
    port = int(match[2])
    is_local = host.is_loopback or host.is_link_local or host.is_unspecified
    if is_local or host.is_multicast or host.is_reserved or port < PORT_MIN:
        raise ValueError(f"no peer can be reached directly at {host} port {port}")
    return str(host), port


# The peer that asks runs `_initiate_sync`, the other `_answer_sync`.
# Both return when it is time to connect, with the addresses that the other side named.


async def _initiate_sync(stream: Any, own_address: bytes) -> Collection[bytes]:
    began = trio.current_time()
    await send_message(stream, HolePunch(type=HolePunch.CONNECT, ObsAddrs=[own_address]))
    answer = await _receive(stream, HolePunch.CONNECT)
    round_trip_s = trio.current_time() - began
    await send_message(stream, HolePunch(type=HolePunch.SYNC))
    await trio.sleep(round_trip_s / 2)
    return answer.ObsAddrs


async def _answer_sync(stream: Any, own_address: bytes) -> Collection[bytes]:
    request = await _receive(stream, HolePunch.CONNECT)
    await send_message(stream, HolePunch(type=HolePunch.CONNECT, ObsAddrs=[own_address]))
    await _receive(stream, HolePunch.SYNC)
    return request.ObsAddrs


async def _receive(stream: Any, kind: Any) -> HolePunch:
    message = await receive_message(stream, HolePunch)
    if message.type != kind:
        raise DialError(f"the peer sent message {message.type} instead of {kind}")
    return message


def _reuse_relay_port(to_relay: Any) -> Place:
    """Make the local port of the relay connection reusable, and return its host and port."""
    socket = find_tcp(to_relay.secured_conn).stream.socket
    share_port(socket)
    host, port = socket.getsockname()[:2]
    return host, port


async def connect_from(source: Place, target: Place) -> trio.SocketStream:
    """Connect from a given local port. Raises OSError."""
    socket = trio.socket.socket(trio.socket.AF_INET6 if ":" in target[0] else trio.socket.AF_INET)
    try:
        share_port(socket)
        await socket.bind(source)
        await socket.connect(target)
        return trio.SocketStream(socket)
    except BaseException:  # also when cancelled
        socket.close()
        raise


async def _connect(source: Place, target: Place) -> trio.SocketStream:
    """Retry connecting until the other side connects, too. Raises OSError, DialError."""
    with trio.move_on_after(MEET_SECONDS_MAX):
        while True:
            with suppress(ConnectionError):
                return await connect_from(source, target)
            await trio.sleep(random.uniform(0, 2 * AGAIN_SECONDS))
    raise DialError(f"no answer in {MEET_SECONDS_MAX:.0f} s")
