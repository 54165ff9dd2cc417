"""A relay without an account serves the networks that it names, and no others."""

import pytest
from linking import LOOPBACK, NETWORK, exchange, make, running

from identity.keys import PrivateKey
from node.links.host import DialError
from node.links.relay import RelayLimits
from node.links.relay_server import serve_relay
from node.links.transport import PeerAddress, Transport
from tests.waiting import until

KEY = PrivateKey(bytes([9]) * 32)
LIMITS = RelayLimits(places=4, circuits=4, bytes_per_s=1 << 22, seconds=3600)


async def test_only_nodes_of_its_networks_reserve_and_connect():
    inviter, newcomer = make(1), make(2)
    # Anybody can read the start of a network's id in the names of its protocols.
    stranger = Transport(bytes([3]) * 32, LOOPBACK, network_id=NETWORK[:8] + bytes(24))
    async with running(inviter, newcomer, stranger) as nursery:
        (address,) = await nursery.start(serve_relay, KEY, [bytes(32), NETWORK], LOOPBACK, LIMITS)
        for each in (inviter, stranger):
            each.reach.standalone.set_wanted({KEY.public: address})
        await until(lambda: inviter.reach.relays and stranger.reach.standalone.errors)
        assert not stranger.reach.relays
        (circuit,) = inviter.reach.addresses
        with pytest.raises(DialError, match="does not serve this network"):
            await stranger.connect(inviter.public_key, circuit)
        newcomer.set_peers([PeerAddress(inviter.public_key, circuit)])
        await exchange(newcomer, inviter)
