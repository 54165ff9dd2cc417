"""An owner pauses, limits and blocks a partner's work on the running node, and sees who ran
what."""

import os
import subprocess
import tempfile
import time
from contextlib import closing, contextmanager, suppress
from pathlib import Path

import pytest

import econode
from devnet.bench.jobs.lab import Lab
from devnet.bench.sharing.owner import list_function_processes
from node.home.config_file import load_config
from node.problem import Problem
from node.sharing.blocking import FILE
from tests.functions.native.seller import needs_landlock
from tests.system.network import RealNode, wait_until
from tests.system.page_steps import make_address
from tests.variations import keep_in_ci

pytestmark = needs_landlock


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with closing(Lab(tmp_path_factory.mktemp("sharing"), ["owner", "guest"])) as lab:
        del lab.environment["ECONODE_SHARING_PRIORITY"]
        lab.pair()
        for name in lab.names:
            assert read_status(lab, name)["sharing"]["priority"] == "idle"
            lab.peer_ids[name] = read_status(lab, name)["peer_id"]
        lab.type("owner", "share", "--priority", "normal")  # else it starves beside other tests
        yield lab
        assert lab.count_burned() == 0
        assert lab.type("owner", "anomalies")["anomalies"] == []
        assert not [x for x in lab.nodes.values() if "Traceback" in x.log_path.read_text()]


@pytest.fixture(autouse=True)
def _apart(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))


def read_status(lab, name):
    with lab.connect(name) as node:
        return node.ask("GET", "/v1/status")


def wait_offers(lab, offers):
    def list_offers():
        return [x["offers"] for x in read_status(lab, "guest")["partners"]["partners"]]

    wait_until(lambda: list_offers() == [offers], f"the offers {offers}", 60)


def list_sandboxes(lab):
    return list_function_processes(lab.nodes["owner"].pid)


@contextmanager
def open_pool(lab):
    with econode.Executor(node=lab.connect("guest"), local=0, checks="none") as pool:
        yield pool


def make_work(until_s):
    def square(number):
        with tempfile.NamedTemporaryFile(prefix=f"work-{until_s}-"):  # for `is_working`
            time.sleep(max(0, until_s - time.time()))  # simulated work
        return number**2

    return square


def is_working(lab, until_s):
    """Whether a sandbox runs that work. A new process is no sign: sandboxes start in advance."""
    waiting = list_sandboxes(lab)
    while waiting:
        process = Path(f"/proc/{waiting.pop()}")
        with suppress(OSError):
            if any(f"work-{until_s}-" in os.readlink(x) for x in process.glob("fd/*")):
                return True
            for children in process.glob("task/*/children"):
                waiting += children.read_text().split()
    return False


@pytest.mark.filterwarnings("ignore::UserWarning", "ignore::RuntimeWarning")
@pytest.mark.parametrize("is_direct", keep_in_ci([True, False], [True]))
def test_a_pause_frees_the_machine_and_loses_no_result(lab, monkeypatch, is_direct):
    monkeypatch.setattr(econode.Executor, "_goes_direct", is_direct)
    with open_pool(lab) as pool:
        assert pool.submit(make_work(0), 3).result() == 9
        until_s = time.time() + 15
        results = pool.map(make_work(until_s), range(6))
        wait_until(lambda: is_working(lab, until_s), "the work")
        assert lab.type("owner", "share", "pause")["absence"] == "paused"
        wait_until(lambda: not list_sandboxes(lab), "a free machine")
        wait_offers(lab, [])
        lab.type("owner", "share", "resume")
        assert list(results) == [number**2 for number in range(6)]
    assert read_status(lab, "owner")["warnings"] == []


def test_a_node_that_started_without_sharing_begins_to_share(lab):
    assert not lab.type("owner", "share", "off")["functions"]
    wait_offers(lab, [])
    assert lab.type("owner", "down") == {"stopped": True, "service": False}
    lab.start("owner", "up", "--no-share")
    lab.wait_trading("owner")
    assert lab.type("owner", "share", "on", "--cores", "1", "--memory", "1GiB")["cores"] == 1
    wait_offers(lab, ["Python functions"])
    with open_pool(lab) as pool:
        assert pool.submit(make_work(0), 4).result() == 16
    lab.type("owner", "share", "on", "--cores", "0", "--memory", "0")


def test_off_and_on_keep_the_named_buyers(lab):
    lab.type("owner", "share", "on", "--buyers", lab.peer_ids["guest"])
    lab.type("owner", "share", "off")
    lab.type("owner", "down")
    lab.start("owner", "up")
    lab.wait_trading("owner")
    assert not lab.type("owner", "share")["functions"]
    assert lab.type("owner", "share", "on")["functions"]
    (entry,) = load_config(lab.folder / "owner" / "config.toml").capability
    assert entry.buyers == (lab.peer_ids["guest"],)
    wait_offers(lab, ["Python functions"])


def test_both_see_who_ran_how_much(lab):
    def read_usage(name):
        uses = lab.type(name, "peers", "--usage")["uses"]
        return [sum(x[key] for x in uses) for key in ("requests", "seconds", "credits")]

    lab.type("owner", "name", "set", "ann", lab.peer_ids["guest"])
    with open_pool(lab) as pool:
        pool.submit(make_work(time.time() + 3), 1).result()
    wait_until(lambda: read_usage("owner") == pytest.approx(read_usage("guest")), "equal counts")
    assert min(read_usage("owner")) > 0
    owner = RealNode(lab.folder / "owner")
    assert "ann   ran here" in owner.econode("peers", "--usage").out
    assert "ann: online; offers Python functions" in owner.econode("status").out


@pytest.mark.filterwarnings("ignore::UserWarning", "ignore::RuntimeWarning")
def test_a_blocked_account_is_sold_nothing(lab):
    line = lab.type("guest", "invite")["line"]
    third = lab.type("third", "join", line, "--listen", make_address(), "--no-start")["peer_id"]
    lab.type("owner", "peers", "--block", lab.peer_ids["guest"], "--with-invited")
    assert (lab.folder / "owner" / FILE).exists()
    lab.start("third")

    def list_blocked():
        partners = read_status(lab, "owner")["partners"]["partners"]
        return {each["peer_id"]: each["blocked"] for each in partners}

    wait_until(lambda: list_blocked() == {lab.peer_ids["guest"]: True, third: True}, "blocks", 60)
    with open_pool(lab) as pool, pytest.raises(econode.Error):
        pool.submit(make_work(0), 5).result()
    lab.type("owner", "peers", "--block", lab.peer_ids["guest"])
    assert list_blocked() == {lab.peer_ids["guest"]: True, third: False}
    lab.type("owner", "peers", "--unblock", lab.peer_ids["guest"])
    with pytest.raises(Problem, match="not on the list"):
        lab.type("owner", "peers", "--unblock", third)
    lab.type("third", "down")
    del lab.nodes["third"]


def test_a_guest_runs_at_idle_priority_on_the_given_cores(lab):
    lab.type("owner", "share", "--priority", "idle", "--cores", "1")
    with open_pool(lab) as pool:
        future = pool.submit(make_work(0), 6)
        (pid,) = wait_until(lambda: list_sandboxes(lab), "a sandbox", 180)
        autogroup = Path(f"/proc/{pid}/autogroup")
        wait_until(lambda: os.sched_getscheduler(pid) == os.SCHED_IDLE, "idle priority", 120)
        wait_until(
            lambda: not autogroup.exists() or "nice 19" in autogroup.read_text(), "its session", 120
        )
        disk = subprocess.run(["ionice", "-p", str(pid)], capture_output=True, text=True).stdout
        assert (disk, len(os.sched_getaffinity(pid))) == ("idle\n", 1)
        lab.type("owner", "share", "pause", "--priority", "normal")
        lab.type("owner", "share", "resume")
        assert future.result() == 36
