"""A node of release 0.3.0, which keeps no runs, trades only tasks with one of today's."""

import json
import subprocess
import sys

import pytest

import econode
from node.maintenance.doctor import is_locked
from tests.functions.native.seller import needs_landlock
from tests.system.network import ROOT, Network, make_environment, wait_until
from tests.system.releases import unpack_release

pytestmark = needs_landlock
BUYER = """\
import sys, econode
with econode.Executor(local=0, node=econode.connect(sys.argv[1])) as pool:
    print(sum(pool.map(abs, range(-20, 0))))
"""


@pytest.fixture
def network(tmp_path):
    (folder := tmp_path / "homes").mkdir()
    network = Network(folder, 2, semantics=7)
    for node in network.nodes:
        listen = json.dumps(network.list_listen(node))
        settings = f"[network]\nlisten = {listen}\n[agent]\nprice_per_run_second = 0.1\n"
        node.home.config_path.write_text(settings)
    network.nodes[1].root = unpack_release("b6d4dc9e", tmp_path)
    try:
        network.start()
        yield network
    finally:
        network.end()


def run_python(node, *words):
    """Runs with the node's own release."""
    environment = make_environment(node.root)
    command = [sys.executable, *words, node.home.path]
    return subprocess.check_output(command, cwd=node.root, env=environment, text=True)


def test_direct_calls_are_refused_and_tasks_take_their_place(network):
    for seller in network.nodes:
        run_python(seller, "-m", "node.cli", "share", "on", "--home")
    for buyer in network.nodes:
        with econode.connect(buyer.home.path) as node:
            wait_until(lambda: node.plan("native")["asks"], "an offer")
            assert run_python(buyer, "-c", BUYER) == "210\n"
            (job,) = node.ask("GET", "/v1/jobs")["jobs"]
        assert job["tasks"] > 0
    for node in network.nodes:
        assert node.client.status().faults == 0


def test_todays_client_asks_for_an_upgrade_of_the_old_node_and_can_stop_it(network):
    old = network.nodes[1]
    with econode.connect(old.home.path) as node, pytest.raises(econode.Refused) as refusal:
        econode.Executor(node=node)
    assert "upgrade the node and restart it" in refusal.value.remedy
    command = [sys.executable, "-m", "node.cli"]
    options = {"capture_output": True, "text": True, "env": make_environment(ROOT)}
    status = subprocess.run([*command, "status", "--home", old.home.path], **options)
    assert "upgrade the node and restart it" in " ".join(status.stderr.split())
    down = subprocess.run([*command, "down", "--home", old.home.path], **options)
    assert down.returncode == 0, down.stderr
    assert not is_locked(old.home)
