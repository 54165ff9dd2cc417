"""An Executor's tasks between two owners. The partner buys, since a founder gets fees back.

All calls are tasks here, as long ones are; `test_direct_on_nodes.py` has the other path.
"""

import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import CancelledError
from contextlib import closing
from pathlib import Path

import pytest

import econode
from devnet.bench.jobs.lab import Lab
from econode.client.caller import ApiCaller
from tests.functions.executor.whereabouts import make_is_at
from tests.functions.native.seller import needs_landlock
from tests.system.network import RealNode
from tests.system.page_steps import make_address
from tests.waiting import wait_until

pytestmark = needs_landlock


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with closing(Lab(tmp_path_factory.mktemp("pair"), ["seller", "buyer"])) as lab:
        lab.pair()
        yield lab


@pytest.fixture(autouse=True)
def _by_tasks(monkeypatch):
    monkeypatch.setattr(econode.Executor, "_goes_direct", False)


@pytest.fixture
def node(lab):
    with lab.connect("buyer") as node:
        yield node


@pytest.fixture
def open_pool(lab, node, tmp_path, monkeypatch):
    """However a job ends, `spent` is what the account lost, and the seller is not fined."""

    def open_pool(**options):
        pools.append(econode.Executor(node=lab.connect("buyer"), **{"local": 0, **options}))
        return pools[-1]

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("econode.functions.executor._SETTLING_SECONDS", 60)
    pools, before, burned = [], read_own(node), node.ask("GET", "/v1/stake")["burned"]
    yield open_pool
    assert sum(pool.spent for pool in pools) == before["free"] - read_own(node)["free"]
    assert node.ask("GET", "/v1/stake")["burned"] == burned


def read_own(node):
    return node.ask("GET", "/v1/status")["own"]


def wait_state(node, state):
    wait_until(lambda: node.ask("GET", "/v1/tasks", params={"state": state})["tasks"], state, 60)


def make_work(lab, away):
    """A function that does `away` on the seller. At home its call 0 waits for the file `go`."""
    is_at_seller = make_is_at(lab.folder / "seller")
    go = str(Path("go").absolute())

    def work(number):
        if is_at_seller():
            return away(number)
        while not (number or os.path.exists(go)):
            time.sleep(0.02)
        return number

    return work


def test_the_buyer_checks_a_sample_and_the_results_say_so(open_pool):
    def write(number):
        Path("out.txt").write_text(str(number))
        return Path("out.txt")

    with open_pool() as pool:
        assert list(pool.map(abs, range(-300, 0))) == list(range(300, 0, -1))
        future = pool.submit(write, 7)
    assert (future.checks, pool.checks) == ("spot_by_buyer", {"spot_by_buyer": 301})
    assert (future.result(), Path("out.txt").read_text()) == (Path("out.txt"), "7")
    assert not Path("econode-results").exists()


def test_a_seller_that_lies_after_its_first_results_is_found(lab, open_pool):
    work = make_work(lab, lambda number: number + (number > 20))
    with open_pool() as pool, pytest.raises(econode.NotReproducible, match="were used before"):
        list(pool.map(work, range(1, 1_000)))


def test_what_nobody_can_check_says_so(open_pool):
    with pytest.raises(econode.Error, match="third machine"):
        open_pool(checks="all")
    with open_pool(checks="none") as pool:
        assert pool.submit(os.getpid).result() != os.getpid()
    with pytest.warns(UserWarning, match="nobody checks"), open_pool(packages=["cowsay"]) as other:
        other.submit(abs, 1)
    assert pool.checks == other.checks == {"none": 1}


def test_without_a_seller_the_own_machine_works_and_warns(lab, open_pool):
    with lab.connect("seller") as seller:
        avoid = [seller.ask("GET", "/v1/status")["peer_id"]]
    with pytest.warns(UserWarning, match="works alone"), open_pool(local=1, avoid=avoid) as pool:
        assert pool.submit(pow, 2, 10).result() == 1_024
    assert (pool.checks, pool.spent) == ({"own": 1}, 0)


@pytest.mark.filterwarnings("ignore:.*this machine alone")
def test_a_call_that_crashes_the_sandbox_runs_at_home(lab, open_pool, recwarn):
    with open_pool(local=1) as pool:
        found = pool.map(make_work(lab, lambda _: os._exit(3)), range(2))
        wait_until(lambda: len(recwarn), "the warning", 60)
        Path("go").touch()
        assert list(found) == [0, 1]
    assert "failed on the network" in str(recwarn[0].message)


def test_long_calls_go_out_before_the_first_has_ended(node, open_pool, monkeypatch):
    def count_open():
        return sum(
            each["ended_ms"] is None
            for each in node.ask("GET", "/v1/tasks", params={"limit": 500})["tasks"]
        )

    monkeypatch.setattr("econode.functions.scheduling.sending.TRIAL_SECONDS", 3_600)
    with pytest.raises(KeyboardInterrupt), open_pool(local=2) as pool:  # noqa: PT012
        futures = [pool.submit(time.sleep, 3_600) for _ in range(4)]
        wait_until(lambda: count_open() == 2, "two tasks", 30)
        raise KeyboardInterrupt
    assert {type(each.exception(0)) for each in futures} == {CancelledError}


def test_a_map_whose_arguments_fail_cancels_the_calls_that_are_out(node, open_pool):
    def arguments():
        yield 30
        wait_state(node, "working")
        raise OSError("unreadable")

    with open_pool(checks="none") as pool, pytest.raises(OSError, match="unreadable"):
        pool.map(time.sleep, arguments())
    assert pool.checks == {}


def test_a_map_that_is_left_waits_for_no_call_that_is_out(node, open_pool):
    with open_pool(checks="none") as pool:
        for _ in pool.map(time.sleep, [0, 3_600]):
            wait_state(node, "working")
            break
    assert pool.checks == {"none": 1}


@pytest.mark.parametrize(
    ("handler", "code"), [("signal.SIG_DFL", -signal.SIGTERM), ("lambda *_: sys.exit(7)", 7)]
)
def test_sigterm_leaves_no_task_and_no_folder(lab, node, tmp_path, handler, code):
    program = (
        f"import econode, signal, sys, time; signal.signal(signal.SIGTERM, {handler})\n"
        "econode.Executor._goes_direct = False\n"
        "with econode.Executor(local=0) as pool: pool.submit(time.sleep, 3_600)"
    )
    env = {**os.environ, "ECONODE_HOME": str(lab.folder / "buyer"), "TMPDIR": str(tmp_path)}
    with subprocess.Popen([sys.executable, "-c", program], env=env) as process:
        try:
            wait_state(node, "working")
            process.terminate()
            process.wait(30)
        finally:
            process.kill()
    assert (process.returncode, list(tmp_path.glob("econode-pool-*"))) == (code, [])
    wait_until(
        lambda: not node.ask("GET", "/v1/tasks", params={"state": "working"})["tasks"],
        "the cancellation",
        30,
    )


def test_ctrl_c_costs_what_spent_says(node, open_pool):
    with pytest.raises(KeyboardInterrupt), open_pool() as pool:  # noqa: PT012
        pool.submit(time.sleep, 3_600)
        wait_state(node, "working")
        raise KeyboardInterrupt
    assert 0 < pool.spent < 10


@pytest.mark.full
@pytest.mark.filterwarnings("ignore:.*this machine alone")
def test_a_job_ends_while_the_founder_is_frozen(lab, node, open_pool, monkeypatch):
    try:
        with open_pool(local=1) as pool:
            found = pool.map(make_work(lab, lambda _: threading.Event().wait()), range(3))
            wait_state(node, "working")
            lab.nodes["seller"].send(signal.SIGSTOP)
            Path("go").touch()
        assert (list(found), pool.checks) == ([0, 1, 2], {"own": 3})
        with monkeypatch.context() as patch:
            patch.setattr("econode.functions.executor._SETTLING_SECONDS", 0)
            with pytest.warns(UserWarning, match="still hold"):
                assert pool.spent < 10
    finally:
        lab.nodes["seller"].send(signal.SIGCONT)


@pytest.mark.filterwarnings("ignore:partners' results wait")
@pytest.mark.parametrize("lost", ["/v1/tasks", "/v1/blobs"])
def test_a_lost_response_opens_and_pays_one_task(node, open_pool, monkeypatch, lost):
    async def lose_once(self, method, path, *given, **named):
        answer = await send(self, method, path, *given, **named)
        if method != "GET" and path == lost:
            monkeypatch.setattr(ApiCaller, "send", send)
            raise econode.NoAnswer("lost", path, named.get("key"))
        return answer

    send = ApiCaller.send
    monkeypatch.setattr(ApiCaller, "send", lose_once)
    with open_pool() as pool:
        assert pool.submit(abs, -3).result(30) == 3
    assert ApiCaller.send is send


def test_a_call_whose_paid_result_cannot_be_fetched_runs_again(open_pool, monkeypatch):
    async def refuse_once(self, method, path, *given, **named):
        if path.endswith("/result"):
            monkeypatch.setattr(ApiCaller, "send", send)
            raise econode.Refused(503, "result-unavailable", "none delivered it", "", "")
        return await send(self, method, path, *given, **named)

    send = ApiCaller.send
    monkeypatch.setattr(ApiCaller, "send", refuse_once)
    with pytest.warns(UserWarning, match="although they were paid"), open_pool() as pool:
        assert pool.submit(abs, -3).result(30) == 3


def test_paid_results_survive_a_restart_of_the_buyers_node(lab, node, monkeypatch, recwarn):
    monkeypatch.setattr("econode.client.caller.PATIENCE_S", 0.5)
    with econode.Executor(node=lab.connect("buyer"), local=0, checks="none") as pool:
        future = pool.submit(time.sleep, 2)
        wait_state(node, "working")
        lab.nodes["buyer"].kill()
        wait_until(lambda: len(recwarn), "the warning", 60)
        lab.start("buyer")
    assert (future.result(), "responds again" in str(recwarn[0].message)) == (None, True)
    assert pool.spent < 20


def test_ask_refuses_the_second_offer_too(node):
    with pytest.raises(econode.Refused, match="only their buyer can check"):
        node.ask("POST", "/v1/ask/plan", body={"capability": "native-accepted", "input_bytes": 1})


def test_the_second_offer_has_no_gpus_either(node):
    with pytest.raises(econode.Refused, match="has no GPUs"):
        node.submit("native-accepted", b"", needs={"gpus": 1})


def test_a_home_in_place_of_a_client_is_refused():
    with pytest.raises(TypeError, match=r"expected `econode\.connect\(\)` as `node`.* got str"):
        econode.Executor(node="~/.econode")


@pytest.mark.full
def test_calls_wait_for_a_seller_that_was_killed(lab, recwarn):
    def count_failed():
        return len(node.ask("GET", "/v1/tasks", params={"state": "failed"})["tasks"])

    options = {"node": lab.connect("seller"), "local": 0, "checks": "none"}
    with lab.connect("seller") as node, econode.Executor(**options) as pool:
        failed, future = count_failed(), pool.submit(time.sleep, 2)
        wait_state(node, "working")
        lab.nodes["buyer"].kill()
        wait_until(lambda: count_failed() > failed, "the task's failure", 90)
        wait_until(lambda: "for a seller" in node.jobs.list()["jobs"][0]["waits"], "its wait", 30)
        with econode.Executor(**options) as later:
            other = later.submit(abs, -1)
            wait_until(lambda: len(recwarn) == 2, "the warnings", 30)
            with econode.Executor(**options) as left, pytest.raises(TimeoutError):
                next(left.map(abs, range(3), timeout=0))
            lab.start("buyer")
            assert (future.result(90), other.result(90)) == (None, 1)
    assert {str(each.message)[:23] for each in recwarn} == {"calls wait for a seller"}


@pytest.mark.full
def test_with_the_founder_off_all_say_so_and_calls_wait(lab, node, recwarn):
    founder = lab.type("seller", "id")["peer_id"]
    lab.wait_trading("buyer")
    assert lab.nodes["seller"].is_running()
    lab.nodes["seller"].kill()
    wait_until(lambda: node.ask("GET", "/v1/status")["alarms"], "the alarm", 60)
    trading = node.ask("GET", "/v1/status")["trading"]
    assert (trading["code"], founder in trading["reason"]) == ("members-away", True)
    partner = RealNode(lab.folder / "buyer")
    assert partner.econode("status").out.split()[:2] == ["trading", "STOPPED:"]
    assert partner.econode("doctor").code == 1

    with econode.Executor(node=lab.connect("buyer")) as pool:
        assert pool.submit(abs, -2).result(90) == 2
    with econode.Executor(node=lab.connect("buyer"), local=0, checks="none") as pool:
        future = pool.submit(abs, -1)
        wait_until(lambda: len(recwarn) == 2, "the warnings", 30)
        lab.start("seller", "up")
        assert future.result(120) == 1
    alone, waiting = (str(each.message) for each in recwarn)
    assert alone.startswith(f"this machine works alone for now: {trading['reason']}")
    assert waiting.startswith("calls wait for the committee")
    assert trading["reason"] in waiting


@pytest.mark.full
def test_a_job_goes_on_while_the_second_seller_is_dead(lab, node, recwarn):
    def run():
        (future := pool.submit(abs, -1)).result(60)
        return future.checks

    line = lab.type("seller", "invite")["line"]
    lab.type("third", "join", line, "--share", "--no-start", "--listen", make_address())
    lab.start("third", "up")
    lab.wait_trading("third")
    lab.wait_offer("buyer", "native", third := lab.type("third", "id")["peer_id"])
    with econode.Executor(node=lab.connect("buyer"), local=0) as pool:
        assert run() == "spot_by_buyer"  # the partner's guest may not read the work yet
    lab.type("buyer", "peers", "--allow", third)
    recwarn.clear()
    wait_until(lambda: len(node.plan("native")["asks"]) == 2, "the second seller", 60)
    with econode.Executor(node=lab.connect("buyer"), local=0) as pool:
        assert run() == "spot_within_tolerance"
        future = pool.submit(time.sleep, 3)
        wait_state(node, "working")
        lab.nodes["third"].kill()
        assert (future.result(45), future.checks) == (None, "spot_by_buyer")
        lab.start("third", "up")
        wait_until(lambda: run() == "spot_within_tolerance", "its checks", 60)
    assert "only one seller is left" in str(recwarn[0].message)
