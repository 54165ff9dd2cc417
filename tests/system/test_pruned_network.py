"""A network in which every node prunes: who was away, and who has the genesis alone, come in."""

import pytest

from identity.keys import PrivateKey
from protocols.genesis import Parameters
from protocols.pbft.checkpoint import SNAPSHOT_CHECKPOINTS
from tests.system.network import Network, RealNode, read_place, wait_until

JOINER, NEWCOMER = (PrivateKey(bytes([number]) * 32) for number in (141, 142))
CHECKPOINT_BATCHES = 10
PERIOD = SNAPSHOT_CHECKPOINTS * CHECKPOINT_BATCHES


def order(node: RealNode, to: RealNode, position: int) -> None:
    while node.client.status().position < position:
        node.client.transfer(to.peer_id, 1)


@pytest.fixture
def network(tmp_path):
    parameters = Parameters(checkpoint_batches=CHECKPOINT_BATCHES)
    made = Network(tmp_path, 4, accounts=[JOINER, NEWCOMER], parameters=parameters)
    yield made
    made.end()


@pytest.mark.full
@pytest.mark.timeout(600)
def test_members_changed_in_what_every_node_pruned(network):
    *founders, absent = network.nodes
    joiner = network.add("joiner", JOINER)
    network.start()
    absent.stop()
    running = [*founders, joiner]
    for number, verb in enumerate(("join", "leave", "join"), 1):
        done = joiner.econode("member", verb, "--json")
        assert done.code == 0, done.out
        for node in running:
            wait_until(lambda node=node: node.client.status().epoch == number, "the next epoch")  # noqa: B023
    order(founders[0], joiner, 2 * PERIOD + 5)
    wait_until(lambda: len(set(map(read_place, running))) == 1, "one position")
    for node in running:
        node.stop()
        done = node.econode("ledger", "prune", "--before", str(2 * PERIOD + 1), "--json")
        assert done.code == 0, done.out
        assert done.document["verified_from"] >= PERIOD
        assert node.verify()["valid"]
    newcomer = network.add("newcomer", NEWCOMER)
    for node in network.nodes:
        node.start()
    network.wait_equal()
    assert {node.client.status().epoch for node in network.nodes} == {3}
    assert absent.client.status().roles[0] == "member"
    network.check_alive([node.pid for node in network.nodes])
    for node in network.nodes:
        node.stop()
        report = node.verify()
        assert report["valid"], report["findings"]
    assert len(newcomer.verify()["held"]) == 2
