"""Cells and locks on real nodes: one writer wins, one command runs, also after kill -9."""

import os
import signal
import subprocess
import sys

import pytest

import econode
from tests.system.network import ROOT, make_environment, wait_until

LOCK = "deploy"


def start_lock(node, *words, seconds="5s"):
    """`econode lock` as a process of its own, which others can kill."""
    name = f"{node.owner}/{LOCK}" if node.owner else LOCK
    flags = ["--home", str(node.home.path), "--lasts", seconds]
    command = [sys.executable, "-m", "node.cli", "lock", name, *flags, "--", *map(str, words)]
    return subprocess.Popen(command, cwd=ROOT, env=make_environment())


@pytest.fixture(scope="module")
def pair(own_network):
    """Two nodes; the second may write the first one's cells."""
    first, second = own_network.nodes[0], own_network.nodes[1]
    assert first.econode("cell", "allow", second.peer_id).code == 0
    first.owner, second.owner = "", first.peer_id
    return first, second


def test_of_two_changes_one_is_made(pair):
    first, second = pair
    done = first.econode("cell", "set", "speed", "80", "--expect", 0, "--json").document
    with econode.connect(second.home.path) as node:
        found = next(cell for cell in node.watch_cell("speed", first.peer_id) if cell["revision"])
        assert (found["text"], found["revision"]) == ("80", done["revision"])
        faster = node.set_cell("speed", "90", owner=first.peer_id, expected=found["revision"])
        assert faster > found["revision"]
    late = first.econode("cell", "set", "speed", "70", "--expect", done["revision"], "--json")
    assert late.document["error"]["type"] == "urn:econode:problem:wrong-revision"
    assert "90" in first.econode("cell", "list").out
    assert first.econode("cell", "delete", "speed").code == 0
    assert first.econode("cell", "get", "speed").code == 1


def test_one_command_runs_at_a_time_and_dies_with_its_lock(pair, tmp_path):
    first, second = pair
    log = tmp_path / "log"
    script = f'echo "$ECONODE_FENCE" >> {log}; sleep 60 & echo $! > {tmp_path}/child; wait'
    holder = start_lock(first, "sh", "-c", script)
    noted = tmp_path / "child"
    child = int(wait_until(lambda: noted.exists() and noted.read_text(), "the first one runs"))
    waiting = start_lock(second, "sh", "-c", f'echo "$ECONODE_FENCE" >> {log}; exit 7')
    try:
        with econode.connect(second.home.path) as node:
            lock = node.lock(LOCK, owner=first.peer_id, wait=0)
            with pytest.raises(econode.Refused), lock:
                pytest.fail("two hold it")
        holder.send_signal(signal.SIGKILL)
        wait_until(lambda: not _runs(child), "what it had started has gone")
        assert waiting.wait(30) == 7
    finally:
        holder.kill()
        waiting.kill()
        holder.wait()
    older, newer = map(int, log.read_text().split())
    assert newer > older


def _runs(pid):
    try:
        os.kill(pid, 0)
    except ProcessLookupError:
        return False
    return True


def test_many_are_paid_at_once(own_network):
    first, *others = own_network.nodes
    free = [node.client.stake(node.peer_id).accounts[0].free for node in others]
    assert first.econode("stake", "pay", *(f"{node.peer_id}=7" for node in others)).code == 0
    with econode.connect(first.home.path) as node:
        node.pay_all({other.peer_id: 5 for other in others})
    for other, before in zip(others, free, strict=True):
        wait_until(
            lambda other=other, before=before: (
                other.client.stake(other.peer_id).accounts[0].free >= before + 12
            ),
            "paid",
        )
    refused = first.econode("stake", "pay", f"{others[0].peer_id}=1.000", "--json")
    assert "1.000" in refused.out + refused.err
