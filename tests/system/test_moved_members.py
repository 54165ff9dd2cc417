"""Members whose addresses change, as those of machines at home do."""

from functools import partial

import pytest

from devnet.manifest import choose_ports
from identity.keys import PrivateKey
from tests.system.network import Network, read_place, wait_until

GUEST = PrivateKey(b"g" * 32)


@pytest.fixture
def four(tmp_path):
    network = Network(tmp_path, 4, accounts=[GUEST])
    network.start()
    yield network
    network.end()


@pytest.mark.full
def test_founders_that_moved_find_each_other(four, newcomer):
    """One after the other, until none is where the genesis says: nobody edits a configuration. An
    invitation tells a newcomer where they are."""
    for number, (node, port) in enumerate(zip(four.nodes, choose_ports(4), strict=True)):
        now = four.addresses[number] = f"/ip4/127.0.0.1/tcp/{port}"
        assert node.stop() == 0
        four.configure(node, {("network", "listen"): (now,)})
        node.start()
        others = [each for each in four.nodes if each is not node]
        wait_until(partial(is_found, node, now, others), "its card")
        four.wait_linked()
    four.check_alive([node.pid for node in four.nodes])
    newcomer.run("join", four.invite(GUEST), "--listen", "/ip4/127.0.0.1/tcp/0")
    wait_until(lambda: read_place(newcomer) == read_place(node), f"{newcomer.log_path}")


def is_found(node, address, others):
    """Whether all others know that `node` is at `address`."""
    known = [peer for other in others for peer in other.client.peers().peers]
    return {each.address for each in known if each.peer_id == node.peer_id} == {address}
