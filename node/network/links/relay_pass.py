"""Shows a standalone relay that a node belongs to one of the networks which it serves.

Such a relay holds no ledger, so it knows no accounts. A pass proves that its sender knows the
network's id. It does not reveal the id, and is of no use to another key or at another relay.
"""

import hmac
from collections.abc import Sequence
from typing import Any

import trio
from libp2p.io.utils import read_exactly

from node.network.links.host import HANDSHAKE_SECONDS_MAX, Libp2pHost
from node.network.links.peer_ids import read_public_key
from node.network.links.yamux import shield_for
from protocols.bounded import put_newest
from protocols.network.rendezvous import PASS_BYTES, make_relay_pass

PASS_PROTOCOL = "/econode/1/relay-pass"
HOLDERS_MAX = 4_096
_ACCEPTED = b"\1"
_REFUSED = b"\0"
_RESET_SECONDS = 1.0


async def show_pass(host: Libp2pHost, to_relay: Any) -> bool:
    """Send this node's pass, and return whether the relay accepts it. Raises stream errors."""
    own_key = read_public_key(host.libp2p.get_id())
    relay = read_public_key(to_relay.muxed_conn.peer_id)
    assert own_key is not None
    assert relay is not None
    stream = await host.open_stream(to_relay, PASS_PROTOCOL)
    try:
        await stream.write(make_relay_pass(host.network_id, own_key, relay))
        return bool(await stream.read(1) == _ACCEPTED)
    finally:
        with shield_for(_RESET_SECONDS):
            await stream.reset()


class PassCheck:
    """The relay's side: remembers the peers that have shown a pass for one of `networks`."""

    def __init__(self, own_key: bytes, networks: Sequence[bytes]) -> None:
        self._own_key = own_key
        self._networks = networks
        self._holders: dict[bytes, None] = {}

    def has_pass(self, peer: bytes) -> bool:
        return peer in self._holders

    async def answer(self, stream: Any) -> None:
        peer = read_public_key(stream.muxed_conn.peer_id)
        assert peer is not None
        with trio.fail_after(HANDSHAKE_SECONDS_MAX):
            presented = await read_exactly(stream, PASS_BYTES)
            valid = (make_relay_pass(network, peer, self._own_key) for network in self._networks)
            if any(hmac.compare_digest(presented, expected) for expected in valid):
                put_newest(self._holders, peer, None, HOLDERS_MAX)
            await stream.write(_ACCEPTED if self.has_pass(peer) else _REFUSED)
            await stream.close()
