"""Members on one local network find each other by multicast, wherever they are.

The network is made here: a bridge and a namespace for each node. Nothing leaves it.
"""

import pytest

from tests.system.namespaces import Machines, require, run
from tests.system.network import Network, wait_until

FOUND_S_MAX = 30.0
PORT = 4710


def move(machines, subnet):
    """Give all of them new addresses, on a private network."""
    for number, name in enumerate(machines.names, 1):
        run("ip", "-n", name, "address", "flush", "dev", "wan")
        run("ip", "-n", name, "address", "add", f"10.77.{subnet}.{number}/24", "dev", "wan")


@pytest.fixture(scope="module")
def lan():
    require(has_routers=False)
    made = Machines(3, set())
    move(made, 0)
    yield made
    made.end()


@pytest.fixture(scope="module")
def members(lan, tmp_path_factory):
    """The genesis has them at addresses where nobody is."""
    network = Network(tmp_path_factory.mktemp("neighbours"), 3)
    for node, name in zip(network.nodes, lan.names, strict=True):
        node.prefix = ("ip", "netns", "exec", name)
        network.configure(node, {("network", "listen"): (f"/ip4/0.0.0.0/tcp/{PORT}",)})
        node.start()
    yield network.nodes
    network.end()


@pytest.mark.full
def test_members_that_all_move_at_once_find_each_other(lan, members):
    """While they run, and no name or card says where they are then."""
    wait_until(lambda: are_linked(members, lost=0), "all links")
    move(lan, 1)
    wait_until(lambda: are_linked(members, lost=2), "all links anew", FOUND_S_MAX)
    payer, paid, _ = members
    done = payer.econode("stake", "transfer", paid.peer_id, 7)  # it takes all three to order it
    assert done.code == 0, done.err


def are_linked(members, lost):
    """Whether each is linked to both others, and has lost so many links before."""
    logs = [node.read_log() for node in members]
    ends = [log.count("link_down") for log in logs]
    return min(ends) >= lost and all(
        log.count("link_up") - end == 2 for log, end in zip(logs, ends, strict=True)
    )


@pytest.mark.full
def test_who_has_no_invitation_sees_the_network(members):
    """And of its nodes those that speak."""
    asker, _, silent = members
    network_id = asker.home.load_genesis().compute_network_id().hex()
    found = {"name": "village", "network_id": network_id}
    assert asker.econode("join", "--json").document["networks"] == [{**found, "nodes": 3}]
    assert silent.stop() == 0
    silent.start("--set", "network.multicast=false")
    wait_until(lambda: silent.read_log().count(" ready ") == 2, f"{silent.log_path}")
    assert asker.econode("join", "--json").document["networks"] == [{**found, "nodes": 2}]
