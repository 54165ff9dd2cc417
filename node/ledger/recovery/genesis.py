"""Serves and fetches the network's genesis, for an account that has lost all but its key.

This needs its own stream protocol, because all other protocol ids contain the network's id, which
such an account no longer knows. The serving node writes the encoded genesis, and closes its side.
"""

from contextlib import suppress
from typing import Any

import trio

import node.network.links  # noqa: F401  (lets libp2p load without coincurve, and without a name server)

# isort: split
from libp2p.network.stream.exceptions import StreamEOF, StreamError

from identity import schema
from identity.keys import PrivateKey, compute_peer_id
from node.network.links.host import Libp2pHost
from node.network.links.swarm import DialError
from node.network.links.wire import READ_BYTES
from node.place import NodeContext
from node.problem import Problem
from protocols.genesis import GENESIS_BYTES_MAX, Genesis, InvalidGenesis, decode_genesis

PROTOCOL = "/econode/1/genesis"
TRANSFER_SECONDS_MAX = 30.0
SERVED_MAX = 4
"""The most accounts to which the genesis is sent at once."""


def serve_genesis(node: NodeContext) -> None:
    limiter = trio.CapacityLimiter(SERVED_MAX)

    async def answer(_: bytes, stream: Any) -> None:
        with trio.move_on_after(TRANSFER_SECONDS_MAX), suppress(StreamError):
            async with limiter:
                await stream.write(schema.encode(node.genesis))
                await stream.close_write()
                await stream.read(1)  # a reset before the peer has read all would lose the rest

    node.transport.serve_protocol(PROTOCOL, answer)


async def fetch_genesis(key: PrivateKey, peer: bytes | None, address: str) -> tuple[bytes, Genesis]:
    """Fetch the genesis from the node at `address`; return that node's key and the genesis.

    The node must know the account of `key`, and must be `peer` if that is given. Raises Problem.
    """
    host = Libp2pHost(key.seed, is_reserved=lambda _: True, on_inbound=lambda _: None)
    async with trio.open_nursery() as nursery:
        nursery.start_soon(host.run)
        try:
            await host.has_started.wait()
            result = await _request_genesis(host, key, peer, address)
        finally:
            await host.close()
    if isinstance(result, Problem):
        raise result
    return result


async def _request_genesis(
    host: Libp2pHost, key: PrivateKey, peer: bytes | None, address: str
) -> tuple[bytes, Genesis] | Problem:
    fallback = "or copy genesis.json from any partner's home, and give it with --genesis FILE"
    try:
        peer = peer or await host.identify_peer_at(address)
        connection = await host.dial(peer, address)
    except DialError as error:
        return Problem(
            "unreachable",
            f"the partner does not respond: {error}",
            remedy=f"for its running node's address, have its owner run `econode id`; {fallback}",
        )
    data = bytearray()
    with trio.move_on_after(TRANSFER_SECONDS_MAX), suppress(DialError, StreamEOF, StreamError):
        stream = await host.open_stream(connection, PROTOCOL)
        while len(data) <= GENESIS_BYTES_MAX and (chunk := await stream.read(READ_BYTES)):
            data += chunk
    try:
        return peer, decode_genesis(bytes(data))
    except InvalidGenesis:
        return Problem(
            "no-genesis",
            f"the partner sends no genesis: the key {compute_peer_id(key.public)} has no account"
            " in the partner's network, or the partner runs a light node or an earlier release",
            remedy=f"check the key, or name another partner; {fallback}",
        )
