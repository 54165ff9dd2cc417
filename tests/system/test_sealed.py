"""Sealed inputs on real nodes: agents work on them, and nobody else can read them."""

import pytest

import econode
from devnet.live_files import read_files
from identity.sealing import LABEL
from tests.system.network import wait_until

SECRET_TEXT = b"nobody else may read these seven words"


@pytest.mark.parametrize("capability", ["word-count", "summary"])
def test_agents_work_on_what_nobody_else_can_read(network, capability, tmp_path):
    node, others = network.nodes[0], network.nodes[1:]
    (file := tmp_path / "input").write_bytes(SECRET_TEXT)
    wanted = ("--capability", capability, "--input", file, "--budget", 1_000, "--sealed")
    done = node.econode("task", "submit", *wanted, "--json")
    assert done.code == 0, done.out + done.err
    (task,) = done.document["tasks"]
    ended = ("delivered", "settled")
    found = wait_until(lambda: (t := node.client.task(task["id"])).state in ended and t, "done")
    assert node.client.result(found.id) == b"7"
    (seller,) = (other for other in others if other.peer_id == found.executor)
    assert seller.client.result(found.id).startswith(LABEL)
    assert "only its requester's node can read it" in seller.econode("task", "result", found.id).err
    for each in network.nodes:
        blobs = read_files(each.home.blobs_path).values()
        assert blobs
        assert not any(SECRET_TEXT in blob for blob in blobs)


def test_a_program_seals_by_a_word(network):
    with econode.connect(network.nodes[1].home.path) as node:
        assert node.run("word-count", SECRET_TEXT, budget=1_000, sealed=True) == b"7"
