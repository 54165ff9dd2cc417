"""Circuits (connections through a relay): their addresses, messages and byte streams.

Two peers that cannot dial each other are joined by a relay that both are connected to. Over the
joined streams they shake hands as over a socket, so that the relay sees nothing but encrypted
bytes, and can pretend to be nobody.

Protocol: the libp2p specification of circuit relay v2.
"""

import re
from typing import Any

from google.protobuf.message import Message
from libp2p.io.abc import ReadWriteCloser
from libp2p.io.exceptions import ConnectionClosedError
from libp2p.stream_muxer.exceptions import MuxedStreamError
from libp2p.utils.varint import encode_varint_prefixed, read_varint_prefixed_bytes_limited

from identity.errors import InvalidKey
from identity.keys import compute_peer_id, parse_peer_id

HOP_PROTOCOL = "/libp2p/circuit/relay/0.2.0/hop"
STOP_PROTOCOL = "/libp2p/circuit/relay/0.2.0/stop"
MESSAGE_BYTES_MAX = 4096
_CIRCUIT = re.compile(r"(/.+)/p2p/([^/]+)/p2p-circuit")


def is_circuit(address: str) -> bool:
    """Whether the address leads through a relay."""
    return address.endswith("/p2p-circuit")


def write_circuit(relay: bytes, address: str) -> str:
    """The address of whoever is reached through `relay`, which is at `address`."""
    return f"{address}/p2p/{compute_peer_id(relay)}/p2p-circuit"


def parse_relay_key(circuit: str) -> bytes:
    """The relay's key in a valid `.../p2p/RELAY/p2p-circuit`, which need not name a host."""
    return parse_peer_id(circuit.split("/")[-2])


def read_circuit(address: str) -> tuple[bytes, str] | None:
    """The relay's key and its own address; None for a direct address. Raises ValueError."""
    if not is_circuit(address):
        return None
    match = _CIRCUIT.fullmatch(address)
    if match is None:
        raise ValueError(f"{address} is not the address of a relay, which forwards connections")
    relay_address, relay_id = match.groups()
    try:
        return parse_peer_id(relay_id), relay_address
    except InvalidKey as error:
        raise ValueError(
            f"{address} is not the address of a relay, which forwards connections: {error}"
        ) from None


async def send_message(stream: Any, message: Message) -> None:
    """Write `message` with its length. Raises what ended the stream."""
    await stream.write(encode_varint_prefixed(message.SerializeToString()))


async def receive_message[Kind: Message](stream: Any, kind: type[Kind]) -> Kind:
    """Read one message. Raises DecodeError, BaseLibp2pError, and what ended the stream."""
    message = kind()
    message.ParseFromString(await read_varint_prefixed_bytes_limited(stream, MESSAGE_BYTES_MAX))
    return message


class RelayedStream(ReadWriteCloser):
    """A stream through a relay to a peer, which a connection uses instead of a socket."""

    def __init__(self, stream: Any, address: str, peer_place: bytes = b"") -> None:
        """Wrap `stream`, a yamux stream to the relay. `address` is the multiaddr through the relay.

        `peer_place` is the peer's own address as the relay sees it, or empty if the relay did not
        report one.
        """
        self._stream = stream
        self.address = address
        self.peer_place = peer_place

    @property
    def carrier(self) -> Any:
        """The connection to the relay."""
        return self._stream.conn

    async def read(self, n: int | None = None) -> bytes:
        try:
            data: bytes = await self._stream.read(n)
        except MuxedStreamError as error:
            raise ConnectionClosedError(f"the relay: {error}", transport="relay") from error
        return data

    async def write(self, data: bytes) -> None:
        try:
            await self._stream.write(data)
        except MuxedStreamError as error:
            raise ConnectionClosedError(f"the relay: {error}", transport="relay") from error

    def cut(self) -> None:
        """Reset the stream at once, without waiting."""
        self._stream.cut()

    async def close(self) -> None:
        await self._stream.reset()

    def get_remote_address(self) -> None:
        """Return None, because a relayed stream has no socket to the peer."""
        return
