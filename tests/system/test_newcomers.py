"""A node that runs before anybody paid its account follows and acts once somebody does."""

import pytest

from identity.keys import PrivateKey
from tests.system.network import Network, read_place, wait_until

PAID = 5_000


@pytest.fixture
def network(tmp_path):
    network = Network(tmp_path, 2)
    yield network
    network.end()


@pytest.fixture
def stranger(network):
    return network.add("stranger", PrivateKey.generate())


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
