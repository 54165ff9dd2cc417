"""A worker that reaches the members only through nginx joins, and does tasks with large inputs."""

import hashlib
import os

import pytest

from devnet.manifest import choose_ports
from node.schemas.tasks import TaskRequest
from tests.agents.offers.test_serve_on_nodes import Serving
from tests.network.links.web import run_nginx
from tests.system.network import Network, wait_until

WORK = "import hashlib\ndef digest(data):\n    return hashlib.sha256(data).digest() + data[::2]\n"


@pytest.fixture(scope="module")
def proxied(tmp_path_factory):
    """Members listen on WebSockets alone. The genesis names nginx; before it each announces a TCP
    port on which nobody answers, as behind the worker's firewall."""
    folder, ports = tmp_path_factory.mktemp("websocket"), choose_ports(12)
    outer, inner, closed = ports[:4], ports[4:8], ports[8:]
    network = Network(folder, 4, addresses=[f"/dns4/localhost/tcp/{port}/wss" for port in outer])
    with run_nginx(folder, dict(zip(outer, inner, strict=True))) as certificate:
        for number, node in enumerate(network.nodes):
            node.environment = {"SSL_CERT_FILE": str(certificate)}
            announced = (f"/ip4/127.0.0.1/tcp/{closed[number]}", network.addresses[number])
            values = {
                ("network", "listen"): (f"/ip4/127.0.0.1/tcp/{inner[number]}/ws",),
                ("network", "announce"): announced,
                ("network", "multicast"): False,
            }
            network.configure(node, values)
        try:
            network.start()
            yield network
        finally:
            network.end()


@pytest.mark.full
def test_a_worker_joins_and_works_through_nginx(proxied, newcomer, tmp_path):
    member = proxied.nodes[0].client
    newcomer.environment = proxied.nodes[0].environment
    line = member.make_invitation(50_000, 3_600_000).line
    newcomer.run("join", line, "--listen", "/ip4/127.0.0.1/tcp/0")
    wait_until(lambda: newcomer.count_connected() == 4, f"{newcomer.log_path}", 90)
    assert newcomer.econode("stake", "bond", 20_000).code == 0
    (tmp_path / "work.py").write_text(WORK)
    with Serving(newcomer, tmp_path, "work:digest") as serving:
        serving.wait_for("Ctrl-C withdraws it")
        wait_until(lambda: member.capabilities().capabilities, "the offer")
        for data in (os.urandom(3 << 20), os.urandom(5 << 20)):
            request = TaskRequest(capability="digest", input=member.put_blob(data).digest)
            (task,) = member.submit_tasks([request], 1_000, 120_000).tasks
            result = wait_until(lambda task=task: member.result(task), f"{serving.log}", 90)
            assert result == hashlib.sha256(data).digest() + data[::2]
            assert f"{len(data)} bytes in" in serving.read()
    members = {node.peer_id for node in proxied.nodes}
    assert {x.peer_id for x in newcomer.client.peers().peers if x.connected} == members
    assert "Traceback" not in newcomer.read_log()


@pytest.mark.full
def test_doctor_opens_the_announced_websocket(proxied):
    node, address = proxied.nodes[1], proxied.addresses[1]
    assert f"others dial {address}, which answers from here" in _run_doctor(node)
    trusted, node.environment = node.environment, {}
    try:
        assert "certificate verify failed" in _run_doctor(node)
    finally:
        node.environment = trusted


def _run_doctor(node) -> str:
    return node.econode("doctor", "--json").out
