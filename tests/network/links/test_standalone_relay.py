"""A relay without an account serves the networks that it names, and no others."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from identity import schema
from identity.keys import PrivateKey, compute_peer_id
from node.network.links.relay import RelayLimits
from node.network.links.relay_accounts import LISTED_ACCOUNTS_MAX, AccountList
from node.network.links.relay_server import serve_relay
from node.network.links.swarm import DialError
from node.network.links.transport import PeerAddress, Transport
from node.network.peers.relays import RelayChoice
from protocols.genesis import Genesis, Member
from tests.network.links.linking import LOOPBACK, NETWORK, exchange, make, running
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


def make_genesis(founder):
    member = Member(compute_peer_id(founder), "/ip4/127.0.0.1/tcp/1", 100, 1_000)
    return Genesis("test", 1, (member,))


def make_choice(transport, genesis, address, accounts):
    """The service of a node that was started with --relay, and whose ledger has these accounts."""
    node = Mock(transport=transport, genesis=genesis)
    node.key.public = transport.public_key
    node.config.network.relays = [f"{compute_peer_id(KEY.public)}@{address}"]
    node.places = {b"": node.main}
    node.main.committee.members = ()
    node.main.chain.state.stake.accounts.return_value = accounts
    return RelayChoice(node)


async def test_the_accounts_that_a_founder_names_get_places_at_a_full_relay():
    seeds = [bytes([number]) * 32 for number in range(1, 5)]
    genesis = make_genesis(PrivateKey(seeds[0]).public)
    network = genesis.compute_network_id()
    founder, partner, *others = (Transport(seed, LOOPBACK, network_id=network) for seed in seeds)
    async with running(founder, partner, *others) as nursery:
        limits = replace(LIMITS, places=2)
        (address,) = await nursery.start(serve_relay, KEY, [network], LOOPBACK, limits)
        # One is no founder, and the other founded another network.
        for other, shown in zip(others, (genesis, make_genesis(others[1].public_key)), strict=True):
            relays = other.reach.standalone
            relays.set_accounts(AccountList(schema.encode(shown), (other.public_key,)))
            relays.set_wanted({KEY.public: address})
            await until(relays.list_reserved)
            assert "founded none" in relays.list_errors[KEY.public]
        too_many = [number.to_bytes(32) for number in range(LISTED_ACCOUNTS_MAX)]
        choice = make_choice(founder, genesis, address, [partner.public_key, *too_many])
        nursery.start_soon(choice.run)
        await until(lambda: founder.reach.relays)
        assert not list(choice.list_warnings())
        partner.reach.standalone.set_wanted({KEY.public: address})
        await until(lambda: partner.reach.relays)
        partner.set_peers([PeerAddress(founder.public_key, founder.reach.addresses[0])])
        await exchange(partner, founder)


async def test_a_relay_that_takes_no_list_is_used_with_a_warning(monkeypatch):
    monkeypatch.setattr("node.network.links.relay_server.ACCOUNTS_PROTOCOL", "/unknown")
    founder = make(1)
    async with running(founder) as nursery:
        (address,) = await nursery.start(serve_relay, KEY, [NETWORK], LOOPBACK, LIMITS)
        choice = make_choice(founder, make_genesis(founder.public_key), address, [])
        nursery.start_soon(choice.run)
        await until(lambda: founder.reach.relays and list(choice.list_warnings()))
        assert "did not take the list of accounts" in next(choice.list_warnings())


async def test_a_list_beyond_the_bound_is_refused_and_the_relay_goes_on():
    founder = make(1)
    genesis = make_genesis(founder.public_key)
    async with running(founder) as nursery:
        networks = [NETWORK, genesis.compute_network_id()]
        (address,) = await nursery.start(serve_relay, KEY, networks, LOOPBACK, LIMITS)
        relays = founder.reach.standalone
        keys = (founder.public_key,) * (LISTED_ACCOUNTS_MAX + 1)
        relays.set_accounts(AccountList(schema.encode(genesis), keys))
        relays.set_wanted({KEY.public: address})
        await until(relays.list_reserved)
        assert KEY.public in relays.list_errors
