"""`econode up --open-port` behind a real miniupnpd. Each node runs in a namespace of the test."""

import base64
import re

import pytest

from node.home.config_file import load_config
from protocols.membership.invitation import read_line
from tests.membership.invitations.test_up_on_nodes import find_line, on_terminal
from tests.system.home_router import INSIDE, NEXT_OUTSIDE, OUTSIDE, PARTNER, HomeRouter
from tests.system.namespaces import inside
from tests.system.network import RealNode, wait_until

QUESTION, HINT = "Open a port on the router?", "through a router: econode up"
PUBLIC, LOCAL = f"/ip4/{OUTSIDE}/tcp/4710", f"/ip4/{INSIDE}/tcp/4710"


@pytest.fixture
def router(tmp_path):
    found = HomeRouter(tmp_path)
    try:
        found.plug_in()
        found.start()
        yield found
    finally:
        found.end()


@pytest.fixture
def owners(router, tmp_path):
    """A founder and a neighbour behind the router, and a partner outside. The test itself runs
    behind the router, too."""
    nodes = [RealNode(tmp_path / name) for name in ("founder", "neighbour", "partner")]
    for node, machine in zip(nodes, (router.home, router.home, router.outside), strict=True):
        node.prefix = ("ip", "netns", "exec", machine)
        node.environment = {"ECONODE_NETWORK_PORT_LEASE_S": "6"}
    with inside(router.home):
        yield nodes
    for node in nodes:
        node.end()


def up(node, *words):
    """Starts the node with an empty log, and returns its invitation."""
    node.log_path.unlink(missing_ok=True)
    node.run("up", *words)
    return find_line(node.read_log)


def list_named(line):
    return [each.address for each in read_line(line).contacts]


def wait_told(node, text):
    wait_until(lambda: text in node.client.status().router.detail, f"{text}: {node.log_path}")


def join_from_outside(founder, partner, line):
    partner.run("join", line, "--listen", f"/ip4/{PARTNER}/tcp/4710")
    wait_until(lambda: founder.client.status().dialable, f"a dial-back: {partner.log_path}")


@pytest.mark.full
def test_with_consent_alone_a_port_is_opened_renewed_and_removed(router, owners):
    founder, _, partner = owners
    assert list_named(up(founder)) == [LOCAL]
    assert HINT in founder.read_log()
    assert founder.client.status().router is None
    assert founder.stop() == 0
    assert router.count_asked() == 0

    line = up(founder, "--open-port")
    assert router.count_asked() > 0
    assert list_named(line) == [PUBLIC, LOCAL]
    assert router.list_forwarded() == {4710: 4710}
    join_from_outside(founder, partner, line)
    assert f"forwards {OUTSIDE}:4710 to {INSIDE}:4710" in founder.econode("status").out

    # Five renewals outlast the first lease.
    wait_until(lambda: router.read_log().count("AddPortMapping: ext port 4710") > 5, "renewals")
    assert "lost the mapping" not in founder.read_log()
    assert router.list_forwarded() == {4710: 4710}
    assert founder.stop() == 0
    assert "DeletePortMapping: external port: 4710" in router.read_log()
    assert router.list_forwarded() == {}


@pytest.mark.full
def test_a_reboot_and_a_new_outside_address_are_noticed(router, owners):
    founder, neighbour, partner = owners
    join_from_outside(founder, partner, up(founder, "--open-port"))
    line = founder.econode("invite", "--json").document["line"]
    done = neighbour.econode("join", line, "--no-start")
    assert done.code == 0, done.err

    router.start()
    wait_until(lambda: router.list_forwarded() == {4710: 4710}, "the mapping after a reboot")
    assert "lost the mapping" in founder.read_log()

    router.move(NEXT_OUTSIDE)
    wait_told(founder, NEXT_OUTSIDE)
    signed = partner.home.path / "addresses.json"

    def has_new_record():
        texts = re.findall(r'"([\w+/=]{80,})"', signed.read_text() if signed.exists() else "")
        return any(NEXT_OUTSIDE.encode() in base64.b64decode(each) for each in texts)

    wait_until(has_new_record, "the new address at the partner", 180)


@pytest.mark.full
def test_a_taken_port_is_avoided_and_a_killed_node_finds_its_mapping(router, owners):
    neighbour = owners[1]
    neighbour.environment = {}
    router.start("deny 4711 0.0.0.0/0 0-65535", "allow 1024-65535 0.0.0.0/0 0-65535")
    named = list_named(up(neighbour, "--open-port", "--listen", "0.0.0.0:4711"))
    assert "its port 4711 was not available" in neighbour.read_log()
    [(port, _)] = router.list_forwarded().items()
    assert named[0] == f"/ip4/{OUTSIDE}/tcp/{port}"
    neighbour.kill()
    assert list_named(up(neighbour)) == named
    assert router.list_forwarded() == {port: 4711}


@pytest.mark.full
def test_each_failure_is_named_and_the_node_recovers(router, owners):
    founder, _, partner = owners
    router.stop()
    line = up(founder, "--open-port")
    assert list_named(line) == [LOCAL]
    assert "does not answer UPnP requests; turn on UPnP" in founder.read_log()
    found = founder.econode("doctor").out
    assert re.search(r"warn\s+router.*does not answer", found), found
    assert re.search(r"behind a router, .*--open-port", partner.econode("join", line).err)

    router.start("deny 0-65535 0.0.0.0/0 0-65535")
    wait_told(founder, "refuses to open a port")
    router.move("100.64.0.7")
    router.start()
    wait_told(founder, "carrier-grade NAT")
    router.move(OUTSIDE)
    router.start()
    wait_told(founder, "forwards")
    router.stop()
    assert founder.stop() == 0
    assert "did not remove the mapping of port 4710" in founder.read_log()


@pytest.mark.full
def test_the_owner_is_asked_once_and_a_named_address_wins(router, owners):
    founder, neighbour, _ = owners
    with on_terminal(neighbour, b"", "up", "--no-share", "--listen", "127.0.0.1:4711") as read:
        find_line(read)
        assert QUESTION not in read()
    for typed, count in ((b"n\nn\n", 1), (b"", 0)):
        with on_terminal(founder, typed, "up", "--no-share") as read:
            find_line(read)
            assert read().count(QUESTION) == count
            assert read().count("Ask for the outside address?") == count
            assert not load_config(founder.home.config_path).network.stun
    line = up(founder, "--open-port", "--address", f"{INSIDE}:4710")
    assert list_named(line) == [LOCAL]
    assert "no router is asked" in founder.read_log()
    assert router.count_asked() == 0

    volunteer = RealNode(founder.home.path.with_name("volunteer"))
    owners.append(volunteer)
    with on_terminal(volunteer, b"y\n", "join", line, "--no-share", "--volunteer") as read:
        wait_until(lambda: f"forwards {OUTSIDE}:4711" in read(), "the volunteer's port")
    assert load_config(volunteer.home.config_path).network.open_port
    assert router.list_forwarded() == {}
