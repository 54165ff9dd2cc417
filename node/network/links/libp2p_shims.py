"""Every patch of py-libp2p 0.8.1 that a subclass of ours cannot express, in one place.

`install()` applies them once and refuses another version, so that an upgrade is noticed: go through
the table again, drop what was fixed, raise `LIBP2P_VERSION`. What a subclass can express stands in
`node/network/links/yamux.py` (muxer), `node/network/links/swarm.py`, `node/network/links/host.py`
(tasks) and `node/network/links/gossip.py` (pubsub).

| symbol replaced | the trap |
|---|---|
| `muxer_multistream.Yamux` | named directly, `muxer_opt` is ignored; see
`node/network/links/yamux.py` | | `TrioTCPStream.__init__`, `.read` | a socket read for each Noise
length, one for each body | | `TrioTCPStream.get_remote_address` | returns None for IPv6 | |
`multiselect_communicator.read_delim` | no bound: a stranger's protocol name of any size | |
`serialization.key_type_to_public_key_deserializer` | to check one RSA key may take 4 ms or more | |
`tcp._set_reuse_flags` | SO_REUSEPORT lets two processes share one port without an error | |
`swarm.DNSResolver` | unused, and fails without a name server; see `node/network/links/names.py` | |
`SwarmConn._handle_muxed_stream` | an exception in any stream handler ends the whole service | |
`swarm_connection.logging` | logs to the root logger, which installs a handler on stderr | |
`pubsub.RpcQueue`, `SUBSCRIPTION_CHANNEL_SIZE` | queues of 32, of any size, that drop silently | |
`pubsub.signature_validator` | penalizes no peer, so `node/network/links/gossip.py` checks instead |
| `pubsub/gossipsub.maybe_consume_signed_record` | verifies and keeps any peer's addresses | |
`pubsub/gossipsub.env_to_send_in_RPC` | parses all own addresses again for each message | | logger
`libp2p` | `propagate` is off and it has no handler: warnings go unseen |
"""

import importlib.metadata
import logging
import types
import weakref
from contextlib import suppress
from typing import Any

import libp2p.crypto.serialization as serialization
import libp2p.io.trio as io_trio
import libp2p.network.connection.swarm_connection as swarm_connection
import libp2p.network.swarm as swarm
import libp2p.protocol_muxer.multiselect_communicator as multiselect_communicator
import libp2p.pubsub.gossipsub as gossipsub
import libp2p.pubsub.pubsub as pubsub
import libp2p.pubsub.rpc_queue as rpc_queue
import libp2p.stream_muxer.muxer_multistream as muxer_multistream
import libp2p.transport.tcp.tcp as tcp
import trio
from libp2p.crypto.ed25519 import Ed25519PublicKey
from libp2p.crypto.keys import KeyType
from libp2p.exceptions import ParseError
from libp2p.io.exceptions import ConnectionClosedError
from libp2p.peer.id import ID
from libp2p.peer.peerstore import env_to_send_in_RPC
from libp2p.utils.varint import read_varint_prefixed_bytes_limited

from node.logger.lines import about
from node.network.links.yamux import READ_SECONDS, BoundedYamux

LIBP2P_VERSION = "0.8.1"
RECEIVE_BUFFER_BYTES = 64 * 1024
NEGOTIATION_BYTES_MAX = 4096
GOSSIP_OUTBOUND_RPCS_MAX = 512  # per peer
GOSSIP_OUTBOUND_BYTES_MAX = 2 * 1024 * 1024
GOSSIP_OUTBOUND_RPC_BYTES_MAX = 256 * 1024  # half of a node's inbound limit
GOSSIP_SUBSCRIPTION_MESSAGES_MAX = 1024

logger = logging.getLogger("econode.links")
_NOISY_LOGGERS = (
    *("transport.tcp.tcp", "host.basic_host", "network.swarm"),
    "protocol_muxer.multiselect_client",
)
"""Loggers that report each failed dial, handshake and stream as an ERROR.

They are silenced: peers cause these failures, and the node reports its own.
"""

_installed = False
gossip_outbound_drops = 0  # RPCs dropped because a peer's queue was full, since the start


class UnknownLibp2pVersion(RuntimeError):
    """The installed py-libp2p is not the one these patches were written for."""


_original_init_tcp_stream = io_trio.TrioTCPStream.__init__


def _init_tcp_stream(self: Any, stream: trio.SocketStream) -> None:
    _original_init_tcp_stream(self, stream)
    self._received = bytearray()
    self.pace = None  # a rate limiter for reads, set during inbound handshakes
    self.has_spoken = False  # whether the peer has sent any bytes


async def _read_tcp_stream(self: Any, n: int | None = None) -> bytes:
    async with self.read_lock:
        if n == 0:
            return b""
        if not self._received:
            try:
                self._received += await self.stream.receive_some(RECEIVE_BUFFER_BYTES)
            except trio.BrokenResourceError as error:
                raise ConnectionClosedError("reset by the peer", transport="tcp") from error
            except trio.ClosedResourceError:
                return b""
            if not self._received:
                # `read_exactly` would ask a closed socket a hundred times before it gives up.
                raise ConnectionClosedError("closed by the peer", transport="tcp")
            self.has_spoken = True
            if self.pace is not None:
                await self.pace.wait(READ_SECONDS)
        if n is None or n >= len(self._received):
            data = bytes(self._received)
            self._received.clear()
        else:
            data = bytes(self._received[:n])
            del self._received[:n]
        return data


async def _read_negotiation(reader: Any) -> bytes:
    line = await read_varint_prefixed_bytes_limited(reader, NEGOTIATION_BYTES_MAX)
    if not line.endswith(b"\n"):
        raise ParseError("the peer's protocol negotiation has a line without a newline")
    return line[:-1]


_KEY_DECODERS = {KeyType.Ed25519.value: Ed25519PublicKey.from_bytes}
"""The only key type that is decoded. Peers and gossip with other keys are refused anyway."""


def _get_remote_address(self: Any) -> tuple[str, int] | None:
    if self._cached_remote_address is None:
        with suppress(OSError, ValueError):  # closed already, or no IP socket
            host, port = self.stream.socket.getpeername()[:2]
            self._cached_remote_address = host.partition("%")[0].removeprefix("::ffff:"), port
    address: tuple[str, int] | None = self._cached_remote_address
    return address


def _set_reuse_flags(sock: trio.socket.SocketType) -> None:
    sock.setsockopt(trio.socket.SOL_SOCKET, trio.socket.SO_REUSEADDR, 1)


_handle_muxed_stream = swarm_connection.SwarmConn._handle_muxed_stream


async def _guarded_handle_muxed_stream(self: Any, muxed_stream: Any) -> None:
    try:
        await _handle_muxed_stream(self, muxed_stream)
    # Whatever one peer's stream caused, in our handlers or the library's, ends that stream only.
    except* Exception as error:
        logger.info(
            "a stream of %s ended: %r",
            self.muxed_conn.peer_id,
            error.exceptions[0],
            extra=about("stream_ended"),
        )
        await muxed_stream.reset()


class CountedRpcQueue(rpc_queue.RpcQueue):
    """A larger queue to one gossip peer, bounded in bytes, too, that counts what it refuses."""

    def __init__(self) -> None:
        super().__init__(GOSSIP_OUTBOUND_RPCS_MAX, GOSSIP_OUTBOUND_RPC_BYTES_MAX)
        self._bytes = 0

    def push(self, rpc: Any, priority: bool = False) -> bool:
        global gossip_outbound_drops
        size = rpc.ByteSize()
        is_queued = self._bytes + size <= GOSSIP_OUTBOUND_BYTES_MAX and super().push(rpc, priority)
        if is_queued:
            self._bytes += size
        elif not self.closed:
            gossip_outbound_drops += 1
        return is_queued

    async def pop(self) -> Any:
        rpc = await super().pop()
        if rpc is not None:
            self._bytes -= rpc.ByteSize()
        return rpc


class NoAutoConnector:
    """A connector that never dials.

    libp2p's own dials any address that strangers advertise, even with its limits at 0.
    """

    async def start(self) -> None: ...

    async def stop(self) -> None: ...

    async def run_background_task(self, nursery: trio.Nursery) -> None: ...

    async def maybe_connect(self) -> None: ...

    def record_disconnect(self, peer_id: ID) -> None: ...


def consume_signed_record_once(_msg: Any, _host: Any, _peer_id: Any) -> bool:
    """Ignore the addresses that a peer attaches to its gossip: this node never uses them."""
    return True


_make_own_record = env_to_send_in_RPC
_own_records: weakref.WeakKeyDictionary[Any, tuple[int, bytes]] = weakref.WeakKeyDictionary()


def _get_cached_own_record(host: Any) -> tuple[bytes, bool]:
    listeners = len(host.get_network().listeners)  # our addresses change only with a new listener
    cached = _own_records.get(host)
    if cached is not None:
        cached_listeners, record = cached
        if cached_listeners == listeners:
            return record, False
    record, is_new = _make_own_record(host)
    _own_records[host] = (listeners, record)
    return record, is_new


def _list_patches() -> list[tuple[Any, str, Any]]:
    connection_logger = logging.getLogger("libp2p.network.connection")
    patches: list[tuple[Any, str, Any]] = [
        (muxer_multistream, "Yamux", BoundedYamux),
        (io_trio.TrioTCPStream, "__init__", _init_tcp_stream),
        (io_trio.TrioTCPStream, "read", _read_tcp_stream),
        (io_trio.TrioTCPStream, "get_remote_address", _get_remote_address),
        (multiselect_communicator, "read_delim", _read_negotiation),
        (serialization, "key_type_to_public_key_deserializer", _KEY_DECODERS),
        (tcp, "_set_reuse_flags", _set_reuse_flags),
        (swarm, "DNSResolver", lambda: None),
        (swarm_connection.SwarmConn, "_handle_muxed_stream", _guarded_handle_muxed_stream),
        (
            swarm_connection,
            "logging",
            types.SimpleNamespace(debug=connection_logger.debug, warning=connection_logger.info),
        ),
        (pubsub, "RpcQueue", CountedRpcQueue),
        (pubsub, "SUBSCRIPTION_CHANNEL_SIZE", GOSSIP_SUBSCRIPTION_MESSAGES_MAX),
        (pubsub, "signature_validator", lambda _message: True),
    ]
    for module in (pubsub, gossipsub):
        patches.append((module, "maybe_consume_signed_record", consume_signed_record_once))
        patches.append((module, "env_to_send_in_RPC", _get_cached_own_record))
    return patches


def install() -> None:
    """Apply the patches, once per process. Raises UnknownLibp2pVersion."""
    global _installed
    if _installed:
        return
    version = importlib.metadata.version("libp2p")
    if version != LIBP2P_VERSION:
        raise UnknownLibp2pVersion(
            f"py-libp2p {version} is installed, the patches are for {LIBP2P_VERSION}: "
            "install the locked dependencies, or review node/network/links/libp2p_shims.py"
        )
    for owner, name, replacement in _list_patches():
        if not hasattr(owner, name):
            raise UnknownLibp2pVersion(f"py-libp2p {version} has no {owner.__name__}.{name}")
        setattr(owner, name, replacement)
    libp2p_logger = logging.getLogger("libp2p")
    libp2p_logger.propagate = True
    if libp2p_logger.level == logging.NOTSET:
        libp2p_logger.setLevel(logging.WARNING)
    for name in _NOISY_LOGGERS:
        libp2p_logger.getChild(name).setLevel(logging.CRITICAL)
    _installed = True
