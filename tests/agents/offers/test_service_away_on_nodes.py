"""Services that go away in a running network: a short while costs no round of a task, and what
never comes back gets no work."""

import subprocess
import sys

import pytest

from devnet.manifest import choose_ports
from node.home.config import CapabilityConfig
from node.schemas.tasks import TaskRequest
from tests.system.network import ROOT, Network, wait_until


def _serve(port):
    program = ROOT / "docs" / "examples" / "word_service.py"
    command = [sys.executable, str(program), str(port)]
    return subprocess.Popen(command, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)


@pytest.mark.full
def test_a_service_that_comes_back_in_seconds_costs_no_round(tmp_path):
    network = Network(tmp_path, 3)
    (port,) = choose_ports(1)
    words = CapabilityConfig(name="words", kind="http", target=f"http://127.0.0.1:{port}")
    missing = CapabilityConfig(name="missing", kind="command", target=("no-such-program",))
    for node in network.nodes:
        network.configure(node, {}, [words, missing])
    service = _serve(port)
    try:
        network.start()
        requester = network.nodes[0].client

        def offered():
            found = requester.capabilities().capabilities
            return {item.name: len(item.agents) for item in found}

        wait_until(lambda: offered() == {"words": 3}, "offers of what can run")
        alarms = requester.status().alarms
        assert any("missing cannot run" in alarm for alarm in alarms)
        service.kill()
        service.wait()
        blob = requester.put_blob(b"one two").digest
        (task,) = requester.submit_tasks(
            [TaskRequest(capability="words", input=blob)], 100, 120_000
        ).tasks
        wait_until(lambda: requester.task(task).executor, "an award")
        wait_until(lambda: "capability_failed" in _read_logs(network), "a run that fails")
        service = _serve(port)
        wait_until(lambda: requester.task(task).ended_ms, "a task that ends")
        ended = requester.task(task)
        assert (ended.state, ended.round) == ("settled", 1)
    finally:
        service.kill()
        service.wait()
        network.end()


def _read_logs(network):
    return "".join(node.read_log() for node in network.nodes)
