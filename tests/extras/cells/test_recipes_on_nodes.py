"""Counters, barriers, jobs and elections as commands on real nodes."""

import signal
import tempfile
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager

import pytest

import econode
from node.extras.cells import routes as cell_routes
from node.extras.cells.schemas import CellWriter
from tests.system.network import ROOT, start_process, wait_until

pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def nodes(own_network):
    """Three that may write the cells of the first of them."""
    first, *others = own_network.nodes[1:]
    for other in others:
        first.client.call(cell_routes.NAME, CellWriter(writer=other.peer_id, may_write=True))
    return first, *others


@contextmanager
def start(node, verb, *words):
    with tempfile.TemporaryFile() as out:
        process = start_process((verb, "--home", node.home.path, *words), out, out, ROOT, {}, ())
        try:
            yield process
        finally:
            process.kill()
            process.wait(30)
        out.seek(0)
        told = out.read().decode()
        assert "Traceback" not in told, told


def on_all(nodes, work):
    with ThreadPoolExecutor(len(nodes)) as threads:
        return list(threads.map(work, nodes))


def read_fences(path):
    return [int(word) for word in path.read_text().split()] if path.exists() else []


def occupy(path, then):
    """A command that notes its fence, or -1 if any process of an earlier one lives: the kernel
    keeps the file locked until the last of them has gone."""
    script = f'exec 9>>"$0"; flock -n 9 || echo -1 >&9; sleep 600 & echo $ECONODE_FENCE >&9; {then}'
    return "--", "sh", "-c", script, path


def test_all_count_and_the_sum_is_proven(nodes, tmp_path):
    first, name, proof = nodes[0], f"{nodes[0].peer_id}/DB", tmp_path / "proof.json"
    assert sorted(on_all(nodes, lambda node: int(node.econode("count", name).out))) == [1, 2, 3]
    made = first.econode("count", "DB", "--down", "--by", 5, "--json").document
    assert made["value"] == -2
    wait_until(lambda: first.client.prove("cell", "DB"), "certified")
    assert first.econode("proof", "get", "cell", "DB", "--out", proof).code == 0
    assert "-2" in first.econode("proof", "verify", proof).out.split()
    with econode.connect(first.home.path) as node:
        (fact,) = econode.check_proof(node.prove("cell", name), first.home.genesis_path)["facts"]
    assert (bytes.fromhex(fact["value"]), fact["revision"]) == (b"-2", made["fence"])


def test_all_pass_a_barrier_with_one_fence(nodes):
    first, name = nodes[0], f"{nodes[0].peer_id}/gate"
    with start(first, "barrier", name, 3) as leaving:
        wait_until(lambda: first.client.call(cell_routes.GET, name="gate").revision, "one waits")
        leaving.send_signal(signal.SIGTERM)
        assert leaving.wait(30) == 130
    assert "only 1 of 3" in first.econode("barrier", name, 3, "--wait", "0s").err
    assert len(set(on_all(nodes, lambda node: int(node.econode("barrier", name, 3).out)))) == 1


def test_a_job_is_repeated_until_it_succeeds(nodes, tmp_path):
    log = tmp_path / "log"

    def attempt(node, code=0):
        with start(node, "once", f"{nodes[0].peer_id}/job", *occupy(log, f"exit {code}")) as job:
            return job.wait(60)

    assert attempt(nodes[0], 3) == 3
    assert on_all(nodes, attempt) == [0, 0, 0]
    failed, done = read_fences(log)
    assert 0 < failed < done


def test_a_leader_that_is_stopped_loses_its_service_and_stands_by(nodes, tmp_path):
    log, name = tmp_path / "log", f"{nodes[0].peer_id}/chief"
    words = ("--lasts", "5s", *occupy(log, "wait"))
    with (
        econode.connect(nodes[0].home.path) as node,
        start(nodes[1], "elect", name, "--as", "one", *words) as one,
    ):

        def leads(value):
            found = node.leader("chief")
            return found and found.value == value and found.fence in read_fences(log)

        wait_until(lambda: leads("one"), "the first leads")
        one.send_signal(signal.SIGSTOP)
        with start(nodes[2], "elect", name, "--as", "two", *words):
            wait_until(lambda: leads("two"), "the second leads")
            one.send_signal(signal.SIGCONT)
        wait_until(lambda: leads("one"), "the first leads again")
    assert read_fences(log) == sorted(set(read_fences(log)))
