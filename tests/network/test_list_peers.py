"""Whom a node keeps links to, however many its config names."""

from functools import partial
from types import SimpleNamespace

from crdt.directory import Directory
from crdt.items import Card
from identity.keys import PrivateKey, compute_peer_id, parse_peer_id
from node.network.links.transport import PEERS_MAX, Transport
from node.node import RunningNode

NAMES = [compute_peer_id(PrivateKey(n.to_bytes(32)).public) for n in range(1, PEERS_MAX + 20)]


def test_members_of_the_genesis_come_first_and_the_rest_by_room():
    members = [SimpleNamespace(peer=name, address="/ip4/192.0.2.1/tcp/1") for name in NAMES[-4:]]
    peers = dict.fromkeys(NAMES, "/ip4/192.0.2.2/tcp/2")
    node = SimpleNamespace(
        genesis=SimpleNamespace(members=members),
        config=SimpleNamespace(network=SimpleNamespace(peers=peers)),
        places={},
        actor_peers={},
        sought_peers=frozenset(),
        partners={},
        addresses={},
        contacts={},
        replies={},
        neighbours=SimpleNamespace(list_addresses=lambda _: []),
        logs=SimpleNamespace(directory=Directory()),
    )
    node._list_addresses = partial(RunningNode._list_addresses, node)
    found = RunningNode.list_peers(node)
    assert len(found) == PEERS_MAX
    assert {compute_peer_id(each.public_key) for each in found} >= set(NAMES[-4:])
    assert {each.multiaddr for each in found} == {"/ip4/192.0.2.2/tcp/2"}
    Transport(bytes(32), [], network_id=bytes(32)).set_peers(found)


def test_a_member_that_moved_is_found_by_its_card():
    moved, settled = NAMES[:2]
    home, now = "/ip4/192.0.2.1/tcp/1", "/ip4/192.0.2.9/tcp/9"
    cards = {parse_peer_id(moved): Card((), ("/ip4/0.0.0.0/tcp/1", now), 1, 1)}
    node = SimpleNamespace(
        genesis=SimpleNamespace(members=[SimpleNamespace(peer=p, address=home) for p in NAMES[:2]]),
        config=SimpleNamespace(network=SimpleNamespace(peers={})),
        places={},
        actor_peers={},
        sought_peers=frozenset(),
        partners={},
        addresses={},
        contacts={},
        replies={},
        neighbours=SimpleNamespace(list_addresses=lambda _: []),
        logs=SimpleNamespace(directory=SimpleNamespace(get_card=cards.get)),
    )
    node._list_addresses = partial(RunningNode._list_addresses, node)

    def find(peer):
        return [
            p.multiaddr for p in RunningNode.list_peers(node) if p.public_key == parse_peer_id(peer)
        ]

    assert (find(moved), find(settled)) == ([now, home], [home])
    node.config.network.peers[moved] = chosen = "/dns4/moved.example/tcp/1"
    assert find(moved) == [chosen, now]
