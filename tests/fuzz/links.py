"""What `node/network/` reads of peers and of strangers, without any socket.

The checks that hold whatever arrives stand here as assertions.
"""

from contextlib import suppress
from ipaddress import IPv4Interface
from types import SimpleNamespace
from typing import Any

from libp2p.host.autonat.pb.autonat_pb2 import Message as AutoNat
from libp2p.identity.identify.pb.identify_pb2 import Identify
from libp2p.io.exceptions import ConnectionClosedError
from libp2p.peer.id import ID
from libp2p.pubsub.pb import rpc_pb2
from libp2p.pubsub.validators import signature_validator
from libp2p.relay.circuit_v2.pb.circuit_pb2 import HopMessage, StopMessage
from libp2p.relay.circuit_v2.pb.dcutr_pb2 import HolePunch
from libp2p.security.noise.messages import NoiseHandshakePayload
from libp2p.stream_muxer.yamux.yamux import DEFAULT_WINDOW_SIZE, HEADER_SIZE
from multiaddr import Multiaddr
from zeroconf import DNSIncoming

from devnet.vectors.fixtures.places import CLIENT
from identity.errors import InvalidBytes
from node.home.addresses import is_websocket, parse_websocket
from node.network.links import gossip, gossip_control, libp2p_shims
from node.network.links.address_book import is_usable
from node.network.links.circuit import RelayedStream, is_circuit, read_circuit, receive_message
from node.network.links.peer_ids import make_peer_id, read_public_key
from node.network.links.punch import read_place
from node.network.links.relayed import _read_observed_address as read_first_place
from node.network.links.stream import BoundedStream
from node.network.links.websocket import Framing
from node.network.links.yamux import INBOUND_STREAMS_MAX, REPLY_BYTES_MAX, BoundedYamux
from node.network.nearby.packets import PACKET_BYTES_MAX, is_question, list_statements
from node.network.nearby.places import is_near
from protocols.network.presence import read_presence

PLACES = (IPv4Interface("192.168.0.1/24"),)
libp2p_shims.install()
PEER = make_peer_id(CLIENT.public)
TOPICS = frozenset(("news", "other"))
STORED = {b"held": rpc_pb2.Message(data=bytes(60_000))}


class Given:
    """A stream whose peer has sent these bytes and then ended it."""

    def __init__(self, data: bytes) -> None:
        self._rest = data

    async def read(self, n: int | None = None) -> bytes:
        count = len(self._rest) if n is None else n
        data, self._rest = self._rest[:count], self._rest[count:]
        return data


def finish(work: Any) -> Any:
    """The result of a coroutine that never has to wait."""
    try:
        work.send(None)
    except StopIteration as done:
        return done.value
    raise AssertionError("it waits for something")


def read_relay_request(data: bytes) -> object:
    asked = finish(receive_message(Given(data), HopMessage))
    return read_public_key(ID(asked.peer.id)), read_first_place(asked.peer)


def read_relayed_call(data: bytes) -> object:
    asked = finish(receive_message(Given(data), StopMessage))
    place = read_first_place(asked.peer)
    return read_place(place) if place else None


def read_punch(data: bytes) -> object:
    return [read_place(each) for each in finish(receive_message(Given(data), HolePunch)).ObsAddrs]


def read_identify(data: bytes) -> object:
    return read_place(finish(receive_message(Given(data), Identify)).observed_addr)


def read_dial_request(data: bytes) -> object:
    asked = finish(receive_message(Given(data), AutoNat))
    return [is_circuit(str(Multiaddr(each))) for each in asked.dial.peer.addrs]


def read_negotiation(data: bytes) -> object:
    return finish(libp2p_shims._read_negotiation(Given(data)))


def read_handshake(data: bytes) -> object:
    found = NoiseHandshakePayload.deserialize(data)
    return read_public_key(ID.from_pubkey(found.id_pubkey))


def read_gossip(data: bytes) -> None:
    """An RPC as `GuardedPubsub` takes it, without its limits in time."""
    rpc = rpc_pb2.RPC()
    rpc.ParseFromString(data)
    if gossip._count_entries(rpc) > gossip.RPC_ENTRIES_MAX:
        return
    for message in rpc.publish:
        size = len(message.data)
        if message.ByteSize() - size <= gossip.ENVELOPE_BYTES_MAX:
            with suppress(Exception):  # as in `_accept_message`: one message is lost
                signature_validator(message)
                read_public_key(ID(message.from_id))
    cleaned = gossip_control.clean(rpc.control, TOPICS, frozenset((b"seen",)), STORED)
    assert len(cleaned.graft) <= len(TOPICS)
    assert len(cleaned.prune) <= len(TOPICS)
    assert sum(len(each.messageIDs) for each in cleaned.ihave) <= gossip_control.IDS_MAX


def read_packet(data: bytes) -> str:
    """A packet of the local network: whatever is wrong with it is its sender's affair."""
    packet = DNSIncoming(data[:PACKET_BYTES_MAX])
    known = is_question(packet)
    for statement in list_statements(packet):
        with suppress(InvalidBytes):
            for address in read_presence(statement)[1].addresses:
                known |= is_near(address, PLACES) << 1
    return f"it says {known:b}"


def read_address(data: bytes) -> object:
    """An address in a card, a signed record or an invitation."""
    text = data.decode(errors="replace")
    try:
        is_usable(text)
    except ValueError as error:
        raise AssertionError("a bad address must only be left out") from error
    if is_websocket(text):
        assert parse_websocket(text).authority.isprintable()
    return read_circuit(text)


def make_websocket() -> list[bytes]:
    """What a client sends: its request alone, and with data, a ping and its goodbye."""
    request = (
        b"GET / HTTP/1.1\r\nHost: a\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n"
        b"Sec-WebSocket-Key: AAAAAAAAAAAAAAAAAAAAAA==\r\nSec-WebSocket-Version: 13\r\n\r\n"
    )
    frames = b"\x82\x84mask data" + b"\x89\x80mask" + b"\x88\x80mask"
    refusal = b"HTTP/1.1 502 Bad Gateway\r\nContent-Length: 2\r\n\r\nno"
    return [request, request + frames.replace(b" ", b""), refusal]


def read_websocket_stream(data: bytes) -> object:
    """As a response to a client; and as a request to a server, with the frames that follow."""
    with suppress(ConnectionClosedError):
        Framing("a").unwrap(data)
    server = Framing()
    head, end, frames = data.partition(b"\r\n\r\n")
    found = b"".join(server.unwrap(part) for part in (head + end, frames[:7], frames[7:]) if part)
    assert len(found) <= len(data)
    assert len(server.pop_pending_output()) <= 512
    return f"open: {server.is_open}"


def read_yamux(data: bytes) -> None:
    """A connection on which a stream is open; what comes is read in two parts. Only while trio
    runs: the muxer looks at its clock."""
    relayed = RelayedStream(SimpleNamespace(cut=lambda: None), "relay")
    below = SimpleNamespace(read_write_closer=SimpleNamespace(stream=relayed))
    secured: Any = SimpleNamespace(conn=SimpleNamespace(read_writer=below), is_initiator=True)
    muxer, buffer = BoundedYamux(secured, PEER), bytearray()
    muxer.streams[1] = BoundedStream(1, muxer, True)
    for part in (data[: len(data) // 2], data[len(data) // 2 :]):
        buffer += part
        muxer._parse(buffer)
        assert len(muxer.streams) <= INBOUND_STREAMS_MAX + 1
        assert len(muxer._replies) <= REPLY_BYTES_MAX + HEADER_SIZE
        for stream in list(muxer.streams.values()):
            assert len(stream.buffer) <= DEFAULT_WINDOW_SIZE
            if stream.buffer:
                finish(stream.read())
