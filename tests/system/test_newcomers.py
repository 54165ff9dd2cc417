"""A node that runs before anybody paid its account follows and acts once somebody does."""

import pytest

from devnet.manifest import choose_ports
from identity.keys import PrivateKey
from tests.system.network import Network, RealNode, read_place, wait_until

PAID = 5_000


@pytest.fixture
def network(tmp_path):
    network = Network(tmp_path, 2)
    yield network
    network.end()


@pytest.fixture
def stranger(network, tmp_path):
    node = RealNode(tmp_path / "stranger")
    network.nodes.append(node)
    network.addresses.append(f"/ip4/127.0.0.1/tcp/{choose_ports(1)[0]}")
    node.home.make_folder()
    node.home.write_key(PrivateKey.generate(), None)
    node.home.write_token()
    node.home.write_genesis(network.genesis)
    network.configure(node, {})
    return node


def test_a_stranger_that_is_paid_follows_without_a_restart(network, stranger):
    payer, other, _ = network.nodes
    for node in network.nodes:
        node.start()
    wait_until(lambda: payer.count_connected() and other.count_connected(), f"{payer.log_path}")
    # It has called the members, and they have turned it away.
    wait_until(lambda: "lost" in stranger.read_log(), f"{stranger.log_path}")
    payer.client.transfer(stranger.peer_id, PAID)
    wait_until(lambda: read_place(stranger) == read_place(payer), f"{stranger.log_path}")
    stranger.client.transfer(other.peer_id, 7)
    written = stranger.client.set_data("n", "key", b"here")
    assert written.peer_id == stranger.peer_id
    wait_until(lambda: other.client.get_data("n", "key").values, f"{other.log_path}")
