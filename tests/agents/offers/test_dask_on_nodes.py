"""`econode serve --dask` before a real Dask cluster: a scheduler and workers on loopback."""

import os
import pickle
import signal
from contextlib import suppress
from pathlib import Path

import pytest

from devnet.manifest import choose_ports
from node.agents.offers import routes as offer_routes
from node.schemas.tasks import TaskRequest
from tests.agents.offers.test_serve_on_nodes import Serving, list_offered
from tests.system.dask_cluster import Dask
from tests.system.network import Network, wait_until

pytestmark = pytest.mark.full

WORK = '''
import os, sys, time
from pathlib import Path
import econode

def shout(data):
    """Upper case."""
    if data == b"bad":
        raise KeyError(data)
    if data.startswith(b"hold"):
        print("holding", file=sys.stderr, flush=True)
        econode.progress(50)
        Path(data.decode()).with_suffix(".new").write_text(str(os.getpid()))
        Path(data.decode()).with_suffix(".new").rename(data.decode())
        while not Path("go").exists():
            time.sleep(0.05)
    return data.upper() + os.environ.get("FLAW", "").encode()
'''
_FEES_MAX = 10


@pytest.fixture(scope="module")
def town(tmp_path_factory):
    network = Network(tmp_path_factory.mktemp("dask"), 4)
    try:
        network.start()
        yield network
    finally:
        network.end()


@pytest.fixture
def dask(tmp_path):
    (tmp_path / "work.py").write_text(WORK)
    cluster = Dask(tmp_path)
    try:
        cluster.scheduler = cluster.start_scheduler()
        wait_until(lambda: "Scheduler at" in (tmp_path / "dask.log").read_text(), "a scheduler")
        yield cluster
    finally:
        cluster.end()


def _serve(town, folder, dask, name, *arguments):
    return Serving(town.nodes[1], folder, *arguments, "--name", name, "--dask", dask.address)


def _wait_room(town, name, jobs):
    def is_offered():
        found = town.nodes[1].client.call_pages(offer_routes.LIST, "offers").offers
        room = sum(each.jobs for each in found if each.name == name and not each.withdrawn)
        return room == jobs and (name in list_offered(town)) == bool(jobs)

    wait_until(is_offered, f"room for {jobs} of {name}", 90)


def _submit(town, name, data):
    buyer = town.nodes[0].client
    request = TaskRequest(capability=name, input=buyer.put_blob(data).digest)
    return buyer.submit_tasks([request], 1_000, 120_000).tasks[0]


def _wait_result(town, task):
    return wait_until(lambda: town.nodes[0].client.result(task), f"the result of {task}", 60)


def _wait_held(folder, name) -> int:
    wait_until((folder / name).exists, f"{name} runs", 60)
    return int((folder / name).read_text())


def _is_alive(pid: int) -> bool:
    with suppress(FileNotFoundError, ProcessLookupError):
        return Path(f"/proc/{pid}/stat").read_text().rpartition(") ")[2][0] != "Z"
    return False


class _Trap:
    def __init__(self, path: Path) -> None:
        self._path = path

    def __reduce__(self):
        return Path.touch, (self._path,)


def test_the_room_follows_the_workers_that_pass_the_sample(town, dask, tmp_path):
    first = dask.start_worker(1, "--nanny")
    with _serve(town, tmp_path, dask, "shout", "work:shout") as serving:
        _wait_room(town, "shout", 1)
        assert (
            town.nodes[1].client.call_pages(offer_routes.LIST, "offers").offers[0].specification
            == "Upper case."
        )
        for data in (pickle.dumps(_Trap(tmp_path / "unpickled")), os.urandom(12 << 20)):
            assert _wait_result(town, _submit(town, "shout", data)) == data.upper()
        assert not (tmp_path / "unpickled").exists()
        _submit(town, "shout", b"bad")
        serving.wait_for("input rejected: KeyError")

        dask.start_worker(4, FLAW="!")
        second = dask.start_worker(2)
        serving.wait_for("its result differs")
        _wait_room(town, "shout", 3)
        tasks = [_submit(town, "shout", b"hold%d" % number) for number in range(3)]
        pids = {_wait_held(tmp_path, f"hold{number}") for number in range(3)}
        assert [_is_alive(pid) for pid in pids] == [True] * 3
        wait_until(lambda: "holding" in town.nodes[0].econode("task", "logs", tasks[0]).out, "log")

        dask.kill(first)  # Dask repeats its run on the second
        _wait_room(town, "shout", 2)
        (tmp_path / "go").touch()
        assert [_wait_result(town, task) for task in tasks] == [b"HOLD0", b"HOLD1", b"HOLD2"]
        dask.kill(second)
        _wait_room(town, "shout", 0)
        assert serving.end() == 0
    assert "Traceback" not in serving.read()
    assert "Warning" not in serving.read()


def test_a_run_is_killed_at_its_limit_and_when_serve_ends(town, dask, tmp_path):
    dask.start_worker(2)
    with _serve(town, tmp_path, dask, "short", "work:shout", "--limit", "wall_s=4") as serving:
        _wait_room(town, "short", 2)
        _submit(town, "short", b"hold-long")
        pid = _wait_held(tmp_path, "hold-long")
        serving.wait_for("raise it with --limit wall_s")
        wait_until(lambda: not _is_alive(pid), "the run is killed")
    with _serve(town, tmp_path, dask, "endless", "work:shout", "--jobs", "1") as serving:
        _wait_room(town, "endless", 1)
        _submit(town, "endless", b"hold-on")
        pid = _wait_held(tmp_path, "hold-on")
    wait_until(lambda: not _is_alive(pid), "the run of a killed serve is killed")


def test_a_run_that_the_node_cancels_is_killed(town, dask, tmp_path):
    dask.start_worker(1)
    with _serve(town, tmp_path, dask, "dropped", "work:shout") as serving:
        _wait_room(town, "dropped", 1)
        _submit(town, "dropped", b"hold")
        pid = _wait_held(tmp_path, "hold")
        assert town.nodes[1].stop() == 0
        try:
            serving.wait_for("the node cancelled the run")
            wait_until(lambda: not _is_alive(pid), "the run is killed")
        finally:
            town.nodes[1].start()
            town.wait_linked()


def test_a_lost_scheduler_withdraws_the_offer_and_costs_no_fine(town, dask, tmp_path):
    seller = town.nodes[2]
    dask.start_worker(1)
    script = 'read word; [ "$word" != hold ] || { echo $$ > new; mv new held; sleep 600; }; echo ok'
    (tmp_path / "run.sh").write_text(script)
    arguments = ("--command", "sh run.sh", "--name", "okay", "--dask", dask.address)
    with Serving(seller, tmp_path, *arguments) as serving:
        wait_until(lambda: "okay" in list_offered(town), f"{serving.log}", 90)
        dask.scheduler.send_signal(signal.SIGSTOP)
        wait_until(lambda: "okay" not in list_offered(town), "withdrawn while it is silent")
        dask.scheduler.send_signal(signal.SIGCONT)
        wait_until(lambda: "okay" in list_offered(town), "offered again")

        before = _read_account(seller)
        task = _submit(town, "okay", b"hold\n")
        pid = _wait_held(tmp_path, "held")
        dask.kill(dask.scheduler)
        serving.wait_for("failed: the Dask cluster failed")
        wait_until(lambda: "okay" not in list_offered(town), "withdrawn")
        wait_until(lambda: not _is_alive(pid), "the worker ends the run")
        wait_until(
            lambda: not seller.client.call_pages(offer_routes.LIST, "offers").offers,
            f"{task} is given back",
        )
        assert not seller.client.status().warnings
        wait_until(lambda: not _read_account(seller).locked, "the deposit is free")
        assert _read_account(seller).free + _FEES_MAX >= before.free
        assert _read_account(seller).bonded == before.bonded

        (tmp_path / "run.sh").write_text("echo ok")
        dask.start_scheduler()
        dask.start_worker(1)
        wait_until(lambda: "okay" in list_offered(town), "offered on the new cluster", 90)
        assert _wait_result(town, _submit(town, "okay", b"again\n")) == b"ok\n"
        assert serving.end() == 0
    assert "Traceback" not in serving.read()


def _read_account(node):
    return node.client.stake(node.peer_id).accounts[0]


def test_what_cannot_work_is_refused_with_a_remedy(town, dask):
    def refuse(*arguments):
        done = town.nodes[3].econode("serve", *arguments)
        assert done.code != 0
        return " ".join(done.err.replace("│", " ").split())

    dask.start_worker(1)
    assert "expected the address of a Dask scheduler" in refuse("work:shout", "--dask", "x")
    service = ("--http", "http://127.0.0.1:1/", "--name", "x")
    assert "only a function or a command" in refuse(*service, "--dask", dask.address)
    nobody = f"tcp://127.0.0.1:{choose_ports(1)[0]}"
    assert "no Dask scheduler answers" in refuse("work:shout", "--dask", nobody)
    missing = refuse("absent:shout", "--dask", dask.address)
    assert "on a worker of the Dask cluster: there is no Python module absent" in missing
