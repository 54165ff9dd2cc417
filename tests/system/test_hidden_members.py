"""Members behind routers that let nobody in, and a newcomer there."""

import pytest

from node.home.built_in import FILE_STATS
from node.network.links.circuit import is_circuit
from node.schemas.tasks import TaskRequest
from tests.system.namespaces import Machines, inside, require
from tests.system.network import Network, wait_until

HIDDEN = (1, 2)
HIDDEN_MACHINES = {number + 1 for number in HIDDEN}
CREDITS = 20_000


@pytest.fixture
def machines(request):
    """Four, of which two are hidden, or as the test says."""
    require()
    found = Machines(*getattr(request, "param", (4, HIDDEN_MACHINES)))
    yield found
    found.end()


@pytest.fixture
def network(machines, tmp_path):
    addresses = [f"/ip4/{address}/tcp/4710" for address in machines.addresses[:4]]
    network = Network(tmp_path, 4, addresses=addresses)
    yield network
    network.end()


def wait(node, machine, is_good, what):
    """Until its status is good."""

    def has_good_status():
        with inside(machine):
            return is_good(node.client.status())

    wait_until(has_good_status, f"{what}: {node.log_path}")


def start(network, machines):
    """All members, each with its machine, once they are linked."""
    members = list(zip(network.nodes, machines.names, strict=False))
    for node, machine in members:
        with inside(machine):
            node.start("--log-level", "debug")
    for node, machine in members:
        wait(node, machine, lambda status: status.connected_peers == 3, "links to all")
    return members


def find_link(members, number, other):
    """The first member's link to the second, as `econode peers` shows it."""
    node, machine = members[number]
    with inside(machine):
        peers = node.client.peers().peers
    return next(peer for peer in peers if peer.peer_id == members[other][0].peer_id)


@pytest.mark.full
def test_two_hidden_members_need_no_relay_once_they_met(machines, network):
    """Their routers let in what looks like an answer."""
    members = start(network, machines)

    def is_direct(number, other):
        link = find_link(members, number, other)
        return (
            link.connected and "/ip4/198.51.100." in link.address and not is_circuit(link.address)
        )

    ends = (HIDDEN, HIDDEN[::-1])
    for one, other in ends:
        wait_until(lambda one=one, other=other: is_direct(one, other), "a direct link")
    for relay in (0, 3):
        network.nodes[relay].kill()
    for one, other in ends:
        before = find_link(members, one, other).frames_in
        wait_until(
            lambda one=one, other=other, before=before: (
                find_link(members, one, other).frames_in > before
            ),
            "frames after the relays have gone",
        )
        assert is_direct(one, other)


@pytest.mark.full
@pytest.mark.parametrize("machines", [(4, HIDDEN_MACHINES, {3})], indirect=True)
def test_two_hidden_members_survive_the_loss_of_another(machines, network):
    """They are linked through the two others, since the router of one is strict. The one that dies
    leads the committee, and without that link no three members would be left that hear each
    other."""

    def pay(node, machine, position):
        """Its payment is ordered at `position` by all that run."""
        with inside(machine):
            node.client.transfer(network.nodes[0].peer_id, 1)
        for other, place in members:
            if other.is_running():
                wait(other, place, lambda status: status.position >= position, "the payment")

    members = start(network, machines)
    for number, (node, machine) in enumerate(members):
        reach = (False, 2) if number in HIDDEN else (True, 0)
        wait(node, machine, lambda s, reach=reach: (s.dialable, len(s.relays)) == reach, "relays")
    node, machine = members[1]
    no_way = f"no direct way to {network.nodes[2].peer_id}: no answer in 3 s"
    wait_until(lambda: no_way in node.read_log(), f"{no_way}: {node.log_path}")
    assert is_circuit(find_link(members, *HIDDEN).address)
    with inside(machine):
        found = node.econode("doctor", "--json").document["findings"]
        position = node.client.status().position
    assert any("peers cannot dial this node, and reach it" in each["message"] for each in found)
    pay(*members[1], position + 1)
    network.nodes[0].kill()
    pay(*members[1], position + 2)
    pay(*members[2], position + 3)


@pytest.mark.full
@pytest.mark.parametrize("machines", [(5, {5})], indirect=True)
def test_a_newcomer_behind_a_router_earns_and_becomes_a_member(machines, network, newcomer):
    """By one command on a machine that nobody can dial."""
    for node in network.nodes:
        network.configure(node, {}, [FILE_STATS])
    start(network, machines)
    with inside(machines.names[0]):
        member = network.nodes[0].client
        line = member.make_invitation(CREDITS, 3_600_000).line
    with inside(machines.names[4]):
        newcomer.run("join", line, "--offer", FILE_STATS.name, "--member")
    with inside(machines.names[0]):
        request = TaskRequest(capability=FILE_STATS.name, input=member.put_blob(b"a b").digest)
        wait_until(lambda: "sells file-stats" in newcomer.read_log(), f"{newcomer.log_path}")

        def is_executor():
            (task,) = member.submit_tasks([request], 100, 60_000).tasks
            wait_until(lambda: member.task(task).state == "settled", f"{task} is settled")
            return member.task(task).executor == newcomer.peer_id

        wait_until(is_executor, f"{newcomer.log_path}")
        assert newcomer.peer_id in [each.peer_id for each in member.members().members]
