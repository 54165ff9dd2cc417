"""What a node takes from its local network: bytes of anybody, in a group that is only pretended."""

from ipaddress import IPv4Interface

import pytest
import trio
from hypothesis import given
from hypothesis import strategies as st
from zeroconf import DNSIncoming

from identity.errors import InvalidBytes
from identity.keys import PrivateKey, compute_peer_id
from node.network.nearby import neighbours, search
from node.network.nearby.neighbours import Neighbours
from node.network.nearby.packets import is_question, list_statements, write_answer, write_question
from node.network.nearby.places import is_near, list_own_addresses
from protocols.genesis import Genesis, Member
from protocols.network.presence import Presence, read_presence, sign_presence
from tests.waiting import until

ME, MEMBER, STRANGER = (PrivateKey(name * 32) for name in (b"a", b"m", b"s"))
GENESIS = Genesis("village", 1, (Member(compute_peer_id(MEMBER.public), "", 5, 7),))
NETWORK = GENESIS.compute_network_id()
HOME = IPv4Interface("192.168.1.2/24")
THERE, ELSEWHERE = "/ip4/192.168.1.7/tcp/4710", "/ip4/192.168.1.8/tcp/4710"


class Group:
    """Nobody's: `said` and `heard` are this test's."""

    def __init__(self):
        self.said = []
        self.tell, self._heard = trio.open_memory_channel(100)

    def __call__(self, places):
        assert set(places) == {HOME}
        return self

    def __enter__(self):
        return self

    def __exit__(self, *_):
        pass

    async def say(self, packet):
        self.said.append(packet)

    async def hear(self):
        return await self._heard.receive()


@pytest.fixture
def group(monkeypatch):
    made = Group()
    monkeypatch.setattr(neighbours, "MulticastGroup", made)
    monkeypatch.setattr(neighbours, "list_places", lambda: [HOME])
    return made


@pytest.fixture
async def near(group, nursery):
    """A node at HOME that knows MEMBER."""
    known = {ME.public, MEMBER.public}
    made = Neighbours(ME, GENESIS, lambda: ["/ip4/0.0.0.0/tcp/4710"], known.__contains__)
    nursery.start_soon(made.run)
    await until(lambda: group.said)
    return made


def write(address, key=MEMBER, network=NETWORK, time_ms=5):
    presence = Presence(network, "village", (address,), time_ms)
    return write_answer("n", sign_presence(key, presence))


async def test_a_node_says_where_it_is_and_who_signed_it(near, group):
    (statement,) = list_statements(DNSIncoming(group.said[0]))
    peer, presence = read_presence(statement)
    assert (peer, presence.network, presence.name) == (ME.public, NETWORK, "village")
    assert presence.addresses == ("/ip4/192.168.1.2/tcp/4710",)


async def test_a_browser_of_services_finds_port_and_address(near, group):
    pointer, _, service, address = DNSIncoming(group.said[0]).answers()
    assert (service.name, service.port, service.server) == (pointer.alias, 4710, address.name)
    assert address.address == HOME.ip.packed


async def test_a_question_is_answered(near, group, autojump_clock):
    await trio.sleep(200)  # it says little by itself then
    before = len(group.said)
    group.tell.send_nowait(write_question())
    await trio.sleep(2)
    assert len(group.said) == before + 1


async def test_the_newest_word_of_a_member_holds_for_a_while(near, group, autojump_clock):
    for packet in (write(THERE), write(ELSEWHERE, time_ms=4)):
        group.tell.send_nowait(packet)
    await trio.sleep(1)
    assert near.list_addresses(MEMBER.public) == [THERE]
    group.tell.send_nowait(write(ELSEWHERE, time_ms=6))
    await trio.sleep(1)
    assert near.list_addresses(MEMBER.public) == [ELSEWHERE]
    await trio.sleep(300)
    assert near.list_addresses(MEMBER.public) == []


@pytest.mark.parametrize(
    "packet",
    [
        write(THERE, key=STRANGER),
        write(THERE, key=ME),
        write(THERE, network=b"o" * 32),
        write(THERE).replace(b"192.168.1.7", b"192.168.1.9"),
        write("/ip4/198.51.100.7/tcp/4710"),
        write("/ip4/192.168.2.7/tcp/4710"),
        write("/dns4/node.example/tcp/4710"),
        write("/ip4/192.168.1.999/tcp/4710"),
        write(THERE)[:-9],
        b"",
    ],
    ids=[
        "stranger",
        "itself",
        "network",
        "forged",
        "far",
        "router",
        "name",
        "none",
        "cut",
        "empty",
    ],
)
async def test_what_nobody_is_called_for(near, group, packet, autojump_clock):
    group.tell.send_nowait(packet)
    await trio.sleep(1)
    assert [near.list_addresses(key.public) for key in (ME, MEMBER, STRANGER)] == [[], [], []]
    group.tell.send_nowait(write(THERE, time_ms=6))  # it still listens
    await trio.sleep(1)
    assert near.list_addresses(MEMBER.public) == [THERE]


@given(
    st.binary(max_size=1_500)
    | st.builds(
        lambda cut, end: write(THERE)[:cut] + end, st.integers(0, 400), st.binary(max_size=200)
    )
)
def test_any_bytes_are_read_or_refused(data):
    packet = DNSIncoming(data)
    is_question(packet)
    for statement in list_statements(packet):
        try:
            read_presence(statement)
        except InvalidBytes:
            continue


def test_only_private_places_are_spoken_at():
    places = [HOME, IPv4Interface("10.0.0.3/8")]
    assert list_own_addresses(["/ip4/127.0.0.1/tcp/1", "/ip6/::/tcp/1"], places) == {}
    assert list_own_addresses(["/ip4/10.0.0.3/tcp/7"], places) == {"/ip4/10.0.0.3/tcp/7": places[1]}
    assert not is_near(THERE, [])
    too_wide = [IPv4Interface("192.168.1.2/8")]
    assert is_near(THERE, too_wide)
    assert not is_near("/ip4/192.0.2.7/tcp/4710", too_wide)


async def test_a_server_on_a_public_address_asks_nobody(monkeypatch):
    monkeypatch.setattr(search, "list_places", list)
    with pytest.raises(OSError, match="no address of a private network"):
        await search.find_nodes()
