"""Implements the attacks of `econode bench floods`. Each function makes one attack once.

The attacks connect only to a port on this machine, and only if the node of the given home listens
there.

A misdeed is one such attack. Strangers are peers whose keys the network does not know; accounts
have credits.
"""

import hashlib
import struct
from collections import deque
from collections.abc import Awaitable, Callable
from dataclasses import dataclass
from typing import Any

import cbor2
import trio

import node.network.links  # noqa: F401  (lets libp2p load without coincurve)

# isort: split
from libp2p.pubsub.pb import rpc_pb2
from libp2p.utils.varint import encode_varint_prefixed

from identity import envelope, schema
from identity.envelope import Context
from identity.keys import PrivateKey, parse_peer_id
from node.home.folder import Home
from node.network.links.host import Libp2pHost
from node.network.links.peer_ids import make_peer_id
from protocols.genesis import MAIN_COMMITTEE, compute_committee_id
from protocols.ledger.operations.operation import (
    OPERATION_KIND,
    STATEMENT_EPOCH,
    Operation,
    Transfer,
)
from protocols.messages import BATCH_OPERATIONS_MAX, FRAME_BYTES_MAX, FetchBatches, Submit, Votes
from protocols.network.blob_messages import CHUNK_BYTES, BlobWant

LOOPBACK = "127.0.0.1"
MESHSUB = "/meshsub/1.1.0"
SOCKETS_MAX = 64
"""The most connections without a handshake that one peer holds."""
ANSWER_SECONDS_MAX = 1.0
GOSSIP_BYTES = 1_000
FORGED_OPERATIONS = 256
"""The number of forged operations in one message."""
PINGS = struct.pack("!BBHII", 0, 2, 1, 0, 7) * 2_000
BLOB = bytes(CHUNK_BYTES)
"""A blob that the target holds, so that peers can ask for it."""
BLOB_DIGEST = hashlib.sha256(BLOB).digest()


@dataclass(frozen=True)
class AttackedNode:
    """A running node on this machine."""

    port: int
    public_key: bytes
    network: bytes
    committee: bytes

    @property
    def address(self) -> str:
        return f"/ip4/{LOOPBACK}/tcp/{self.port}"

    @property
    def protocol(self) -> str:
        return f"/econode/1/{self.network.hex()[:16]}/frames"

    @property
    def topic(self) -> str:
        return f"/econode/1/{self.network.hex()[:16]}/logs"


def read_target(home: Home) -> AttackedNode:
    """The node that runs in `home`. Raises ValueError if it does not listen on loopback."""
    info = home.load_info()
    network = home.load_genesis().compute_network_id()
    place = f"/ip4/{LOOPBACK}/tcp/"
    if info is None or not info.listen[0].startswith(place):
        raise ValueError(f"no node of {home.path} listens on {LOOPBACK}")
    port = int(info.listen[0].removeprefix(place))
    committee = compute_committee_id(network, MAIN_COMMITTEE)
    return AttackedNode(port, parse_peer_id(info.peer_id), network, committee)


class HostilePeer:
    """One misbehaving peer. Call `reconnect` before its first attack, and after it is cut off."""

    def __init__(
        self, target: AttackedNode, key: PrivateKey, host: Libp2pHost, *, reads: bool = True
    ) -> None:
        """With `reads` false, the peer never reads what the target sends."""
        self.target = target
        self.key = key
        self.host = host
        self.connection: Any = None
        self.answered = trio.Event()
        self.sockets: deque[trio.SocketStream] = deque()
        self._streams: dict[str, Any] = {}
        self._reads = reads
        host.serve(target.protocol, self._take)

    async def reconnect(self) -> None:
        """Dial the target. Raises DialError while this peer is banned."""
        self._streams.clear()
        self.connection = await self.host.dial(self.target.public_key, self.target.address)

    async def write(self, protocol: str, data: bytes) -> None:
        """Write to the peer's stream of this protocol, opening it if necessary."""
        if protocol not in self._streams:
            self._streams[protocol] = await self.host.open_stream(self.connection, protocol)
        await self._streams[protocol].write(data)

    async def send(self, *frames: bytes) -> None:
        data = b"".join(len(frame).to_bytes(4) + frame for frame in frames)
        await self.write(self.target.protocol, data)

    async def _take(self, stream: Any) -> None:
        if not self._reads:
            await trio.sleep_forever()
        while await stream.read(1 << 16):
            self.answered.set()


# --- connections ------------------------------------------------------------------------------


async def begin_handshake(peer: HostilePeer) -> None:
    """Open a TCP connection, and send nothing."""
    if len(peer.sockets) >= SOCKETS_MAX:
        await peer.sockets.popleft().aclose()
    peer.sockets.append(await trio.open_tcp_stream(LOOPBACK, peer.target.port))


async def stay_idle(peer: HostilePeer) -> None:
    """Open one more connection, and leave it unused."""
    await peer.host.dial(peer.target.public_key, peer.target.address)


async def open_stream(peer: HostilePeer) -> None:
    """Open a stream, and never name its protocol."""
    await peer.connection.new_stream()


async def ping_without_end(peer: HostilePeer) -> None:
    """Send thousands of yamux pings, each of which asks for a response."""
    await peer.connection.muxed_conn._write_frame(PINGS)


# --- gossip -----------------------------------------------------------------------------------


async def spoil_gossip(peer: HostilePeer) -> None:
    """Subscribe to a topic that nobody knows, and publish in the name of the target."""
    number = peer.target.topic + str(trio.current_time())
    rpc = rpc_pb2.RPC(subscriptions=[rpc_pb2.RPC.SubOpts(subscribe=True, topicid=number[:128])])
    rpc.publish.add(
        from_id=make_peer_id(peer.target.public_key).to_bytes(),
        seqno=hashlib.sha256(number.encode()).digest()[:8],
        data=bytes(GOSSIP_BYTES),
        topicIDs=[peer.target.topic],
        signature=bytes(64),
    )
    await peer.write(MESHSUB, encode_varint_prefixed(rpc.SerializeToString()))


# --- frames -----------------------------------------------------------------------------------


def make_garbage(committee: bytes) -> list[bytes]:
    """Frames that are not valid messages."""
    return [
        b"\xff" * 51,
        b"\x81" * 100_000,  # arrays in arrays
        b"\x80" * (1 << 20),
        b"\x9a\x00\x0f\xff\xfb" + b"\x80" * 0xFFFFB,  # a million empty arrays
        b"\xbf\x61a\x61b\xff",
        b"\xc2\x59\x04\x00" + bytes(1024),  # a bignum
        bytes(FRAME_BYTES_MAX),
        cbor2.dumps({"type": "votes", "committee": b"", "statements": 7}),
        cbor2.dumps({"type": "propose", "committee": committee}),
        cbor2.dumps({"type": ["votes"]}),
        cbor2.dumps({"type": "no such thing"}),
        cbor2.dumps([1, 2, 3]),
        schema.encode(Votes(committee=committee, statements=(b"\x84" * 50, b"", b"\x00"))),
    ]


def make_operations(target: AttackedNode, key: PrivateKey, first_nonce: int) -> list[bytes]:
    """Sign as many transfers as fit into one message, with nonces from `first_nonce` on."""
    context = Context(target.network, target.committee, STATEMENT_EPOCH, OPERATION_KIND)
    nonces = range(first_nonce, first_nonce + BATCH_OPERATIONS_MAX)
    bodies = [schema.encode(Operation(nonce, Transfer(key.public, 1))) for nonce in nonces]
    return [envelope.sign(key, context, body).data for body in bodies]


def _make_submit(target: AttackedNode, operations: list[bytes]) -> bytes:
    return schema.encode(Submit(committee=target.committee, operations=tuple(operations)))


class Frames:
    """The attack messages that peers send repeatedly. They are built once, so that the attack costs
    the target CPU time, and not the attackers.
    """

    def __init__(self, target: AttackedNode) -> None:
        poor = PrivateKey(hashlib.sha256(b"econode bench without credits").digest())
        self.garbage = make_garbage(target.committee)
        signed = make_operations(target, poor, 1)
        self.unfunded = _make_submit(target, signed)
        self.forged = [data[:-64] + bytes(64) for data in signed[:FORGED_OPERATIONS]]
        self.poor = poor.public

    def forge(self, peer: HostilePeer) -> bytes:
        """Build a message of operations in this peer's name, with invalid signatures.

        The peer has credits, so the target has to verify each signature.
        """
        forged = [data.replace(self.poor, peer.key.public) for data in self.forged]
        return _make_submit(peer.target, forged)


def make_frame_deeds(target: AttackedNode) -> dict[str, Do]:
    """The functions of the attacks that send prebuilt messages, by name."""
    frames = Frames(target)
    forged: dict[bytes, bytes] = {}

    async def send_garbage(peer: HostilePeer) -> None:
        frames.garbage.append(frames.garbage.pop(0))
        await peer.send(frames.garbage[0])

    async def forge_signatures(peer: HostilePeer) -> None:
        if peer.key.public not in forged:
            forged[peer.key.public] = frames.forge(peer)
        await peer.send(forged[peer.key.public])

    async def order_in_vain(peer: HostilePeer) -> None:
        await peer.send(frames.unfunded)

    return {"garbage": send_garbage, "forged": forge_signatures, "refused": order_in_vain}


async def ask_for_everything(peer: HostilePeer) -> None:
    """Request batches and a part of a blob, and wait briefly for a response."""
    peer.answered = trio.Event()
    await peer.send(
        schema.encode(FetchBatches(committee=peer.target.committee, start=1)),
        schema.encode(BlobWant(digest=BLOB_DIGEST, offset=0, size=CHUNK_BYTES)),
    )
    with trio.move_on_after(ANSWER_SECONDS_MAX):
        await peer.answered.wait()


Do = Callable[[HostilePeer], Awaitable[None]]


@dataclass(frozen=True)
class Misdeed:
    """One attack: its highest rate for each peer, and who makes it (strangers, accounts or
    both)."""

    per_second: float
    strangers: bool = False
    accounts: bool = False
    reads: bool = True
    is_fault: bool = False
    """Whether no honest peer ever does this, so that the target must ban the attacker."""


MISDEEDS = {
    "handshakes": Misdeed(10, strangers=True),
    "idle": Misdeed(2, strangers=True),
    "streams": Misdeed(50, strangers=True),
    "pings": Misdeed(20, strangers=True),
    "gossip": Misdeed(20, strangers=True, is_fault=True),
    "garbage": Misdeed(10, accounts=True, is_fault=True),
    "forged": Misdeed(4, strangers=True, accounts=True, is_fault=True),
    "requests": Misdeed(50, accounts=True),
    "unread": Misdeed(50, accounts=True, reads=False),
    "refused": Misdeed(4, accounts=True),
}


def list_deeds(target: AttackedNode) -> dict[str, Do]:
    """The function for each of MISDEEDS."""
    return {
        "handshakes": begin_handshake,
        "idle": stay_idle,
        "streams": open_stream,
        "pings": ping_without_end,
        "gossip": spoil_gossip,
        "requests": ask_for_everything,
        "unread": ask_for_everything,
        **make_frame_deeds(target),
    }
