"""A buyer learns why its task failed, and follows its run, although neither it nor the seller is a
member."""

import signal
import subprocess
import sys

import pytest

import econode
from devnet.founding import write_home
from identity.keys import PrivateKey
from node.home.config import CapabilityConfig
from node.home.config_file import render_table
from node.schemas.tasks import TaskRequest
from tests.system.network import Network, RealNode, wait_until

CODE = """
import os, sys, time
import econode

def narrate(text: str) -> str:
    if text.startswith("bad"):
        raise KeyError(f"no column in {text}")
    print("reading\\x1b[2J the table", file=sys.stderr)
    econode.progress(40)
    while not os.path.exists(text):
        time.sleep(0.01)
    print("for\\u00e7a" * 5000, file=sys.stderr)
    return "fine"
"""
NARRATE = CapabilityConfig(
    name="narrate", kind="python", target="own:narrate", verification="accepted"
)


@pytest.fixture(scope="module")
def town(tmp_path_factory):
    """Two members, a buyer and a seller."""
    folder, keys = tmp_path_factory.mktemp("logs"), [PrivateKey.generate() for _ in range(2)]
    network = Network(folder, 2, accounts=keys)
    buyer, seller = RealNode(folder / "buyer"), RealNode(folder / "seller")
    for node, key in zip((buyer, seller), keys, strict=True):
        offered = render_table("capability", NARRATE) if node is seller else ""
        write_home(node.home, key, network.genesis, tables=offered)
    (seller.home.path / "own.py").write_text(CODE)
    try:
        for node in (buyer, seller):
            node.start()
        network.start()
        wait_until(lambda: seller.count_connected() == buyer.count_connected() == 2, "links")
        seller.client.bond(network.genesis.parameters.bond_min)
        wait_until(lambda: buyer.client.capabilities().capabilities, "an offer")
        yield network.nodes[0], buyer, seller
    finally:
        for node in (buyer, seller):
            node.end()
        network.end()


def submit(buyer, data):
    request = TaskRequest(capability="narrate", input=buyer.client.put_blob(data).digest)
    return buyer.client.submit_tasks([request], 100, 120_000).tasks[0]


def test_a_run_is_followed_through_a_member(town, tmp_path):
    member, buyer, seller = town
    assert seller.peer_id not in {peer.peer_id for peer in buyer.client.peers().peers}
    task = submit(buyer, bytes(tmp_path / "go"))
    wait_until(lambda: buyer.client.task_log(task).progress_ppm == 400_000, "progress")
    with econode.connect(buyer.home.path) as node:
        first = node.logs(task)
    assert (first["text"], first["running"]) == ("reading\\x1b[2J the table\n", True)
    assert buyer.client.task_log(task, seller.peer_id, first["offset"]).text == ""
    refused = member.econode("task", "logs", task)
    assert (refused.code, "only the requester can read" in refused.err) == (1, True)
    (tmp_path / "go").touch()
    followed = buyer.econode("task", "logs", task, "--follow")
    assert (followed.code, followed.out) == (0, first["text"] + "força" * 5000 + "\n")
    assert [node.client.status().faults for node in town] == [0, 0, 0]


def test_a_batch_is_collected_after_ctrl_c(town, tmp_path):
    _, buyer, _ = town
    (tmp_path / "in").mkdir()
    (tmp_path / "in" / "quick").write_bytes(bytes(tmp_path))
    (tmp_path / "in" / "slow").write_bytes(bytes(tmp_path / "go"))
    verb = ["task", "submit", "--capability", "narrate"]
    verb += ["--dir", str(tmp_path / "in"), "--out", str(tmp_path / "out")]
    command = [sys.executable, "-m", "node.cli", *verb, "--home", str(buyer.home.path)]
    with subprocess.Popen(command, stderr=subprocess.PIPE, text=True) as first:
        try:
            wait_until((tmp_path / "out" / "quick").exists, "the first result")
            first.send_signal(signal.SIGINT)
            assert "same command again" in first.communicate(timeout=30)[1]
        finally:
            first.kill()
    count = len(buyer.client.tasks().tasks)
    (tmp_path / "go").touch()
    assert buyer.econode(*verb).code == 0
    assert (tmp_path / "out" / "slow").read_text() == "fine"
    assert len(buyer.client.tasks().tasks) == count


def test_only_the_buyer_reads_the_exception_and_keeps_it(town, tmp_path):
    member, buyer, seller = town
    with econode.connect(buyer.home.path) as node, pytest.raises(econode.TaskFailed) as failed:
        node.run("narrate", "bad secret", budget=100)
    told = "the input was rejected: KeyError: 'no column in bad secret' (own.py:7)"
    assert f"{told} (agent {seller.peer_id}); correct the input" in str(failed.value)
    (task,) = buyer.client.tasks("failed").tasks
    assert task.reason.startswith(told)
    wait_until(lambda: member.client.task(task.id).state == "failed", "the member's log")
    assert "only the requester can read them" in member.client.task(task.id).reason
    assert "bad secret" not in member.client.task(task.id).reason + member.read_log()
    assert told in buyer.econode("task", "logs", task.id).err
    assert f"task {task.id[:8]}: the input was rejected: KeyError" in seller.read_log()
    assert "crashed" not in seller.read_log()
    refused = " ".join(buyer.econode("task", "result", task.id).err.split())
    assert f"has no result: it failed: {told}" in refused
    assert f"{task.id[:16]}` shows" in refused
    seller.kill()
    assert buyer.client.task(task.id).reason == task.reason
    wait_until(lambda: member.count_connected() == 2, "a broken link")
    away = buyer.econode("task", "logs", task.id)
    assert (away.code, "it is not connected" in " ".join(away.err.split())) == (1, True)
    seller.start()
    wait_until(lambda: "lose it on restart" in buyer.econode("task", "logs", task.id).err, "logs")
