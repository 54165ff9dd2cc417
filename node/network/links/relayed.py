"""The client side of relaying: reserve at a relay, dial through one, and accept from one.

The relay itself is in `node/network/links/relay.py`.
"""

import time
from collections.abc import Callable
from typing import Any

import trio
from libp2p.connection_types import ConnectionType
from libp2p.network.connection.raw_connection import RawConnection
from libp2p.relay.circuit_v2.pb.circuit_pb2 import HopMessage, PeerId, Status, StopMessage
from multiaddr import Multiaddr  # type: ignore[import-untyped]

from node.network.links.circuit import (
    HOP_PROTOCOL,
    RelayedStream,
    read_circuit,
    receive_message,
    send_message,
    write_circuit,
)
from node.network.links.host import DIAL_SECONDS_MAX, Libp2pHost
from node.network.links.peer_ids import make_peer_id, read_public_key
from node.network.links.relay_pass import show_pass
from node.network.links.swarm import DialError
from node.text.causes import name_cause

RENEW_SECONDS_MIN = 30.0
RENEW_SECONDS_MAX = 600.0


async def dial(
    host: Libp2pHost, peer: bytes, address: str, on_handshake: Callable[[], None] = lambda: None
) -> Any:
    """Like `Libp2pHost.dial`, but the address may lead through a relay. Raises DialError."""
    try:
        circuit = read_circuit(address)
    except ValueError as error:
        raise DialError(str(error)) from None
    if circuit is None:
        return await host.dial(peer, address, on_handshake)
    relay, relay_address = circuit
    to_relay = host.get_direct(relay) or await host.dial(relay, relay_address)
    on_handshake()
    request = HopMessage(type=HopMessage.CONNECT, peer=PeerId(id=make_peer_id(peer).to_bytes()))
    stream, answer = await _request_from_relay(host, to_relay, request, address)
    try:
        with trio.fail_after(DIAL_SECONDS_MAX):
            raw = wrap(stream, address, _read_observed_address(answer.peer), is_initiator=True)
            connection = await host.swarm.upgrade_outbound_raw_conn(raw, make_peer_id(peer))
    except Exception as error:  # as in `Libp2pHost.dial`
        await stream.reset()
        raise DialError(f"{address}: {name_cause(error)}") from error
    await stream.remove()  # or the connection to the relay would list the stream until it closes
    return connection


async def reserve(host: Libp2pHost, to_relay: Any) -> float:
    """Make a reservation at a relay; returns the seconds until its renewal. Raises DialError."""
    stream, answer = await _request_from_relay(
        host, to_relay, HopMessage(type=HopMessage.RESERVE), "no place"
    )
    await stream.reset()
    return compute_renewal_delay(answer.reservation.expire - time.time())


def compute_renewal_delay(left_s: float) -> float:
    """The seconds until a reservation is renewed: half of its remaining time `left_s`, within
    bounds. The bounds are needed because `left_s` depends on the relay's clock.
    """
    return min(max(left_s / 2, RENEW_SECONDS_MIN), RENEW_SECONDS_MAX)


async def accept(host: Libp2pHost, stream: Any) -> None:
    """Serve the connection that a relay forwards on `stream`, until it ends.

    The peer is identified by the handshake; the relay is not trusted for that.
    """
    with trio.fail_after(DIAL_SECONDS_MAX):
        request = await receive_message(stream, StopMessage)
        is_connect = request.type == StopMessage.CONNECT
        status = Status.OK if is_connect else Status.UNEXPECTED_MESSAGE
        await send_message(stream, StopMessage(type=StopMessage.STATUS, status=status))
    relay = read_public_key(stream.muxed_conn.peer_id)
    if is_connect and relay is not None:
        address = write_circuit(relay, "")
        raw = wrap(stream, address, _read_observed_address(request.peer), is_initiator=False)
        await host.swarm.accept(raw, address, Multiaddr(address))


async def _request_from_relay(
    host: Libp2pHost, to_relay: Any, message: HopMessage, error_prefix: str
) -> tuple[Any, HopMessage]:
    """Send a request to a relay; returns the stream and the response. Raises DialError."""
    stream = None
    try:
        with trio.fail_after(DIAL_SECONDS_MAX):
            stream = await host.open_stream(to_relay, HOP_PROTOCOL)
            await send_message(stream, message)
            answer = await receive_message(stream, HopMessage)
            if answer.status == Status.PERMISSION_DENIED and await _try_pass(host, to_relay):
                await stream.reset()
                stream = await host.open_stream(to_relay, HOP_PROTOCOL)
                await send_message(stream, message)
                answer = await receive_message(stream, HopMessage)
        if answer.type != HopMessage.STATUS or answer.status != Status.OK:
            raise DialError(f"the relay refused the connection: {Status.Name(answer.status)}")
    except Exception as error:  # as in `Libp2pHost.dial`
        if stream is not None:
            await stream.reset()
        raise DialError(f"{error_prefix}: {name_cause(error)}") from error
    return stream, answer


async def _try_pass(host: Libp2pHost, to_relay: Any) -> bool:
    try:
        is_served = await show_pass(host, to_relay)
    except DialError:  # an ordinary node, which relays only for accounts
        return False
    if not is_served:
        raise DialError("the relay does not serve this network")
    return True


def _read_observed_address(peer: PeerId) -> bytes:
    """The peer's address as the relay sees it; empty if the relay did not report one."""
    return next(iter(peer.addrs), b"")


def wrap(
    stream: Any, address: str, peer_place: bytes = b"", *, is_initiator: bool
) -> RawConnection:
    """Wrap a stream through a relay as a raw libp2p connection.

    `peer_place` is the peer's address as the relay sees it.
    """
    relayed = RelayedStream(stream.muxed_stream, address, peer_place)
    return RawConnection(relayed, is_initiator, ConnectionType.RELAYED, [Multiaddr(address)])
