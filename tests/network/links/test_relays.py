"""Links between peers that cannot dial each other, over real transports on loopback."""

import contextlib
from types import SimpleNamespace

import pytest
import trio
from libp2p.network.stream.exceptions import StreamReset
from libp2p.relay.circuit_v2.pb.circuit_pb2 import HopMessage, Status
from libp2p.relay.circuit_v2.pb.dcutr_pb2 import HolePunch
from multiaddr import Multiaddr

from node.network.links import punch, reach
from node.network.links.circuit import (
    HOP_PROTOCOL,
    is_circuit,
    parse_relay_key,
    read_circuit,
    receive_message,
    send_message,
    write_circuit,
)
from node.network.links.link import AWAY_SECONDS, PeerLink
from node.network.links.relay import PLACE_SECONDS, RelayLimits
from node.network.links.relayed import compute_renewal_delay, wrap
from node.network.links.swarm import DialError
from node.network.links.transport import PeerAddress
from tests.network.links.linking import address_of, exchange, find_link, make, running
from tests.waiting import until

LIMITS = RelayLimits(places=4, circuits=4, bytes_per_s=1 << 22, seconds=3600)
NOWHERE = "/ip4/127.0.0.1/tcp/1"


def test_addresses_of_circuits():
    key = make(1).public_key
    circuit = write_circuit(key, NOWHERE)
    assert str(Multiaddr(circuit)) == circuit
    assert (read_circuit(circuit), read_circuit(NOWHERE)) == ((key, NOWHERE), None)
    assert parse_relay_key(circuit) == parse_relay_key(write_circuit(key, "")) == key
    for bad in ("/p2p-circuit", f"{NOWHERE}/p2p-circuit", f"{NOWHERE}/p2p/x/p2p-circuit"):
        with pytest.raises(ValueError, match="not the address of a relay"):
            read_circuit(bad)


@contextlib.asynccontextmanager
async def hidden_pair():
    """A relay, and two peers that nobody finds where they say that they are."""
    relay = make(1, relay_limits=LIMITS)
    one, other = (make(number, list_own=lambda: [NOWHERE]) for number in (2, 3))
    async with running(relay, one, other):
        told = [PeerAddress(each.public_key, NOWHERE) for each in (one, other)]
        relay.set_peers(told)
        for each in (one, other):
            each.set_peers([address_of(relay), *told])
        await until(lambda: one.reach.addresses and other.reach.addresses)
        yield relay, one, other


async def test_two_hidden_peers_link_through_a_relay_until_there_is_a_direct_way():
    async with hidden_pair() as (relay, one, other):
        assert (relay.reach.is_dialable, one.reach.is_dialable) == (True, False)
        circuit = write_circuit(relay.public_key, relay.listen_addresses()[0])
        assert other.reach.addresses == (circuit,)
        known = [address_of(relay), PeerAddress(other.public_key, circuit)]
        one.set_peers(known)
        await exchange(one, other)
        assert find_link(one, other.public_key).multiaddr == circuit
        assert is_circuit(find_link(other, one.public_key).multiaddr)
        one.set_peers([*known, address_of(other)])
        for peer, far in ((one, other.public_key), (other, one.public_key)):
            await until(
                lambda peer=peer, far=far: (
                    (link := find_link(peer, far)).connected and not is_circuit(link.multiaddr)
                )
            )
        await exchange(one, other)


async def test_a_relay_cannot_answer_in_the_name_of_another():
    async with hidden_pair() as (relay, one, other):
        pretended = []

        async def pretend(stream):
            await receive_message(stream, HopMessage)
            await send_message(stream, HopMessage(type=HopMessage.STATUS, status=Status.OK))
            pretended.append(stream)
            raw = wrap(stream, "/p2p-circuit", is_initiator=False)
            await relay._host.swarm.accept(raw, "", Multiaddr(NOWHERE))

        relay._host.serve(HOP_PROTOCOL, pretend)
        circuit = write_circuit(relay.public_key, relay.listen_addresses()[0])
        one.set_peers([address_of(relay), PeerAddress(other.public_key, circuit)])
        await until(lambda: len(pretended) > 1)
        link = find_link(one, other.public_key)
        assert not link.connected
        assert "peer id does not correspond" in link.last_error


def test_nobody_is_sought_where_no_router_puts_a_peer():
    def read(address):
        return punch.read_place(Multiaddr(address).to_bytes())

    assert read("/ip4/198.51.100.2/tcp/4001") == ("198.51.100.2", 4001)
    for host in ("127.0.0.1", "0.0.0.0", "169.254.1.1", "224.0.0.1", "255.255.255.255"):
        with pytest.raises(ValueError, match=f"no peer can be reached directly at {host}"):
            read(f"/ip4/{host}/tcp/4001")
    with pytest.raises(ValueError, match="port 80"):
        read("/ip4/198.51.100.2/tcp/80")
    with pytest.raises(ValueError, match="does not say"):
        read("/ip6/2001:db8::1/tcp/4001")


async def ask_for_direct_way(asker, asked):
    """Where the asked one says that it is seen; None if it refuses."""
    connection = asker._host.get_connection(asked.public_key)
    try:
        stream = await asker._host.open_stream(connection, punch.PUNCH_PROTOCOL)
        await send_message(stream, HolePunch(type=HolePunch.CONNECT))
        answer = await receive_message(stream, HolePunch)
    except DialError, StreamReset:
        return None
    await stream.reset()
    return [str(Multiaddr(place)) for place in answer.ObsAddrs]


async def test_members_ask_for_a_direct_way_over_relays_only_and_not_too_often(monkeypatch):
    monkeypatch.setattr(punch, "LOOK_SECONDS", 1000.0)  # none asks by itself
    monkeypatch.setattr(punch, "read_place", lambda _place: None)  # relays see them on loopback
    async with hidden_pair() as (relay, one, other):
        circuit = write_circuit(relay.public_key, relay.listen_addresses()[0])
        one.set_peers([address_of(relay), PeerAddress(other.public_key, circuit)])
        await exchange(one, other)
        asker, asked = sorted((one, other), key=lambda each: each.public_key)
        assert await ask_for_direct_way(asked, asker) is None
        seen = relay._host.get_direct(asked.public_key).get_transport_addresses()
        assert await ask_for_direct_way(asker, asked) == [str(place) for place in seen]
        assert await ask_for_direct_way(asker, asked) is None
        for hidden in (one, other):
            assert await ask_for_direct_way(relay, hidden) is None


async def test_only_the_expected_peer_is_met():
    """Whoever else is there proves to be another one."""

    async def meet(one, expected_by_one, other, expected_by_other):
        ends = [trio.SocketStream(end) for end in trio.socket.socketpair()]

        async def shake(node, expected, is_client):
            with contextlib.suppress(Exception):  # of many types; what counts is the connection
                place = ("198.51.100.2", 4001)
                await punch.adopt_connection(
                    node._host, expected.public_key, ends.pop(), place, is_client=is_client
                )

        async with trio.open_nursery() as nursery:
            nursery.start_soon(shake, one, expected_by_one, True)
            nursery.start_soon(shake, other, expected_by_other, False)
        return one._host.get_direct(other.public_key), other._host.get_direct(one.public_key)

    one, other, third = (make(number) for number in (1, 2, 3))
    async with running(one, other):
        assert await meet(one, third, other, one) == (None, None)
        assert (await meet(one, other, other, third))[1] is None
        assert None not in await meet(one, other, other, one)


async def test_a_member_is_dialled_back_only_where_it_is_seen():
    dialled = []

    async def is_at(_peer, address):
        dialled.append(address)
        return False

    elsewhere = "/ip4/127.0.0.2/tcp/9"
    asked, asker = make(1), make(2, list_own=lambda: [elsewhere, NOWHERE])
    asked._host.is_at = is_at
    async with running(asked, asker):
        asked.set_peers([address_of(asker)])
        asker.set_peers([address_of(asked)])
        await until(lambda: asker.reach.is_dialable is False)
    assert dialled == [NOWHERE]


async def test_a_peer_that_refused_is_asked_again():
    """As one does that has not yet read of the payment that made the asker an account."""
    accounts, asked_by = set(), []
    asked, asker = make(1), make(2, list_own=lambda: [NOWHERE])
    asked.reach._allow = lambda peer: asked_by.append(peer) or peer in accounts
    async with running(asked, asker):
        asker.set_peers([address_of(asked)])
        await until(lambda: asked_by)
        assert asker.reach.is_dialable is None
        accounts.add(asker.public_key)
        await until(lambda: asker.reach.is_dialable is False)


async def find_nobody(_peer, _address):
    return False


async def test_a_node_that_has_moved_reserves_a_relay_whatever_lost_peers_once_found():
    moved = make(1)
    relay, lost = make(2, relay_limits=LIMITS), (make(3), make(4))
    async with running(moved, relay):
        async with running(*lost):
            moved.set_peers([address_of(each) for each in (relay, *lost)])
            await until(lambda: len(moved.reach._answers) == 3)
            assert moved.reach.is_dialable
            relay.set_peers([address_of(moved)])
            await until(lambda: relay.reach.is_dialable)
        relay._host.is_at = find_nobody
        moved._host.disconnect(relay.public_key)
        await until(lambda: moved.reach.relays == (relay.public_key,))
        assert moved.reach.is_dialable is False


async def test_a_node_stays_dialable_until_a_peer_finds_otherwise():
    asked, asker, refused = make(1), make(2), []
    async with running(asked, asker):
        asker.set_peers([address_of(asked)])
        await until(lambda: asker.reach.is_dialable)
        asked.reach._admit = refused.append
        asker._host.disconnect(asked.public_key)
        await until(lambda: len(refused) > 1)
        assert (asker.reach.is_dialable, asker.reach.was_dialled) == (True, True)


async def test_accounts_get_few_dial_backs(autojump_clock):
    admit = make(1).reach._admit
    await trio.sleep(1)
    assert sum(admit(b"one") for _ in range(100)) == reach.GUEST_BURST_MAX
    others = sum(admit(bytes([number])) for number in range(100))
    assert others == reach.GUEST_ANSWERS_BURST_MAX - reach.GUEST_BURST_MAX


async def test_a_peer_that_moves_all_the_time_is_not_dialled_more_often(autojump_clock, nursery):
    dials = []

    async def dial(_peer, address, _on_handshake):
        dials.append(address)
        raise DialError("nobody there")

    kept, host = PeerLink(bytes(32)), SimpleNamespace(get_connection=lambda _: None, dial=dial)
    kept.addresses, kept.is_running = (NOWHERE,), True
    nursery.start_soon(kept.keep, host, "", lambda _: True)
    await trio.sleep(AWAY_SECONDS + 60)
    dials.clear()
    for port in range(1, 601):
        kept.set_addresses((f"/ip4/127.0.0.1/tcp/{port}",))
        await trio.sleep(1)
    assert 40 <= len(dials) <= 100


@pytest.mark.parametrize("skew_s", [-1e9, -7200, -3599, 0, 7200, 1e9])
def test_a_reservation_is_renewed_in_time_and_seldom_whatever_the_clocks_say(skew_s):
    assert 30 <= compute_renewal_delay(PLACE_SECONDS + skew_s) <= PLACE_SECONDS / 2
