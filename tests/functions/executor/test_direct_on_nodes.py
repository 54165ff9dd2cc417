"""An Executor's direct calls on a network that `up` and `join` have made. The founder sells."""

import ctypes
import logging
import math
import os
import signal
import subprocess
import sys
import threading
import time
from concurrent.futures import CancelledError, wait
from contextlib import ExitStack
from pathlib import Path

import pytest

import econode
from devnet.live_files import read_files
from devnet.processes import stop_all
from econode.client.transport import finish
from econode.formats.direct_packs import SUBPROTOCOL
from econode.functions import explaining
from econode.functions.local.own_machine import OwnWorker
from econode.functions.remote.partners import PATH
from econode.functions.scheduling.idleness import Idleness, IdleShare
from econode.functions.scheduling.records import Records
from econode.functions.scheduling.sampling import Sampling
from tests.functions.executor.placing import send_calls_away
from tests.functions.executor.test_pair_on_nodes import lab, make_work, node  # noqa: F401
from tests.functions.executor.whereabouts import make_is_at
from tests.functions.native.seller import needs_landlock
from tests.system.page_steps import make_address
from tests.waiting import wait_until

# ruff: noqa: F811 (the fixtures `lab` and `node`)
pytestmark = needs_landlock


@pytest.fixture
def open_pool(lab, node, tmp_path, monkeypatch):
    def open_pool(buyer="buyer", **options):
        return econode.Executor(**{"local": 0, "node": lab.connect(buyer), **options})

    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))
    monkeypatch.setattr("econode.functions.executor._SETTLING_SECONDS", 60)
    yield open_pool
    assert node.ask("GET", "/v1/stake")["burned"] == 0


def sum_tabs(node, field, role="buyer"):
    return sum(x[field] for x in node.ask("GET", "/v1/tabs")["tabs"] if x["role"] == role)


def wait_under_way(node, count):
    wait_until(lambda: sum_tabs(node, "under_way") == count, f"{count} packs under way", 60)


def read_job(node):
    return node.jobs.list(limit=1)["jobs"][0]


def list_sellers(node):
    return {x["peer"]: x for x in node.ask("POST", PATH, body={"capability": "native"})["sellers"]}


def test_calls_need_no_task_and_a_new_seller_is_checked_often(lab, node, open_pool, monkeypatch):
    def count_checks():
        checks.clear()
        with open_pool() as pool:
            assert list(pool.map(abs, range(-300, 0))) == list(range(300, 0, -1))
        assert pool.checks == {"spot_by_buyer": 300}
        return len(checks), pool.spent

    checks, check = [], OwnWorker.check
    monkeypatch.setattr(OwnWorker, "check", lambda *given: checks.append(1) or check(*given))
    # On a busy machine the calls seem long, and checks would be thinned or weigh more.
    monkeypatch.setattr(Sampling, "find_one_in_min", lambda *_: 1)
    monkeypatch.setattr(Sampling, "has_room", lambda *_: True)
    monkeypatch.setattr(Sampling, "is_too_late", lambda *_: False)
    monkeypatch.setattr("econode.functions.scheduling.records._WEIGHT_MAX", 1)
    first, spent = count_checks()
    job, total = read_job(node), sum_tabs(node, "total")
    assert (job["tasks"], job["state"], job["paid"], job["held"]) == (0, "done", spent, 0)
    assert [(x["calls"], x["paid"]) for x in job["machines"]] == [(300, pytest.approx(total))]
    assert spent == math.ceil(total) > 0
    with lab.connect("seller") as seller:
        wait_until(lambda: sum_tabs(seller, "total", "seller") == total, "the payment", 30)
    # The bounds lie over five standard deviations from 46 checks and 10.
    assert (first > 30, count_checks()[0] < 30) == (True, True)
    assert next(iter(list_sellers(node).values()))["passed"] > first


def test_values_above_64_mib_travel_and_the_link_is_measured(node, open_pool):
    data = bytes(range(256)) * (65 << 12)
    with open_pool() as pool:
        for _ in range(2):  # the first result's file must not stay in the sandbox
            is_equal = pool.submit(bytes, data).result() == data
            assert is_equal
    assert pool.checks == {"spot_by_buyer": 2}
    assert next(iter(list_sellers(node).values()))["bytes_per_s"] > 0


def test_a_job_counts_the_own_machine_beside_the_seller(node, open_pool):
    with open_pool(local=1) as pool:
        futures = []
        while "spot_by_buyer" not in pool.checks:
            futures += [pool.submit(time.sleep, 0.05) for _ in range(20)]
            futures[-1].result()
    assert pool.spent  # waits for the program's last report to the node
    job = read_job(node)
    own, away = sorted(job["machines"], key=lambda each: bool(each["seller"]))
    assert (own["seller"], own["paid"], away["paid"] > 0) == (None, 0, True)
    assert own["calls"] + away["calls"] >= len(futures) or job["tasks"]  # tasks name no machine
    assert all(began <= ended for each in (own, away) for began, ended in each["spans"])


@pytest.mark.full
def test_the_partner_fits_a_forest_and_a_grid_search(open_pool):
    from sklearn import datasets, ensemble, model_selection, svm

    def fit(n_jobs):
        forest = ensemble.RandomForestClassifier(8, random_state=0, n_jobs=n_jobs).fit(x, y)
        search = model_selection.GridSearchCV(svm.SVC(), {"C": [0.1, 1]}, cv=3, n_jobs=n_jobs)
        return forest.set_params(n_jobs=None), search.fit(x, y).cv_results_["mean_test_score"]

    x, y = datasets.load_iris(return_X_y=True)
    with open_pool() as pool, pool.joblib():
        forest, scores = fit(-1)
    assert pool.checks == {"spot_by_buyer": 8 + 2 * 3}
    local_forest, local_scores = fit(None)
    assert forest.predict_proba(x).tolist() == local_forest.predict_proba(x).tolist()
    assert scores.tolist() == local_scores.tolist()


def test_a_seller_that_leaves_out_the_files_is_found(lab, open_pool):
    is_at_seller = make_is_at(lab.folder / "seller")

    def write():
        if not is_at_seller():
            Path("out").write_text("work")

    with open_pool() as pool, pytest.raises(econode.NotReproducible, match="0 written files"):
        pool.submit(write).result()


@pytest.mark.filterwarnings("error::UserWarning")
def test_timings_and_dates_keep_the_partner(open_pool, monkeypatch):
    def work(number):
        import gzip

        Path(f"{number}.csv.gz").write_bytes(gzip.compress(b"%d" % number, mtime=time.time()))
        return number, time.perf_counter()

    send_calls_away(monkeypatch.setattr)
    with open_pool(local=1) as pool:
        assert [number for number, _ in pool.map(work, range(12))] == list(range(12))
    assert pool.checks["spot_by_buyer"]


def test_a_trusted_seller_is_not_checked(node, open_pool):
    with open_pool(trust=list(list_sellers(node))) as pool:
        assert list(pool.map(abs, range(100))) == list(range(100))
    assert (pool.checks, pool.check_rate) == ({"trusted": 100}, 0)


def test_a_pool_runs_at_the_partner_and_its_end_stops_the_calls_there(lab, node):
    with econode.Pool(local=0, node=lab.connect("buyer")) as pool:
        assert pool.starmap(pow, [(x, 2) for x in range(300)]) == [x * x for x in range(300)]
        wait_under_way(node, 0)
        pool.imap(time.sleep, [3_600])
        wait_under_way(node, 1)
    wait_under_way(node, 0)
    assert list(pool.executor.checks) == ["spot_by_buyer"]


def test_a_large_file_that_a_call_leaves_arrives(open_pool):
    with open_pool() as pool:
        pool.submit(lambda: Path("film.raw").write_bytes(bytes(9 << 20))).result()
    assert [(x.name, x.stat().st_size) for x in Path().iterdir() if x.is_file()] == [
        ("film.raw", 9 << 20)
    ]


def test_the_program_hears_nothing_of_the_requests_to_its_node(open_pool, caplog):
    with caplog.at_level(logging.INFO), open_pool() as pool:
        pool.submit(abs, -1).result()
    assert caplog.messages == []
    with caplog.at_level(logging.INFO, "httpx"), open_pool():
        assert "HTTP Request" in caplog.text


def test_after_a_difference_the_own_machine_gives_the_results(lab, open_pool):
    is_at_seller = make_is_at(lab.folder / "seller")

    def work(number):
        is_away = is_at_seller()
        time.sleep(0 if is_away else 0.05)  # simulated work
        return number + is_away

    with pytest.warns(UserWarning, match="another result") as told, open_pool(local=1) as pool:  # noqa: PT031
        while not len(told):
            assert list(pool.map(work, range(20))) == list(range(20))
    assert list(pool.checks) == ["own"]


@pytest.mark.parametrize("is_read", [False, True])
def test_a_late_difference_takes_back_the_unchecked_results(open_pool, monkeypatch, is_read):
    def label(name):  # neither the code nor the sandbox shows which variable this reads
        getenv = ctypes.CDLL(None).getenv
        getenv.restype = ctypes.c_char_p
        return getenv(name) or b"g"

    monkeypatch.setenv("UNIT", "mg")
    send_calls_away(monkeypatch.setattr)
    ending = pytest.raises(econode.NotReproducible, match="used before") if is_read else ExitStack()
    with pytest.warns(UserWarning, match="another result") as told, ending:  # noqa: PT031, SIM117
        with open_pool(local=1) as pool:
            wait([pool.submit(label, b"UNSET")])  # the seller passes its first check
            wait(wrong := [pool.submit(label, b"UNIT") for _ in range(3)])
            assert "own" not in {future.checks for future in wrong}
            assert not is_read or wrong[0].result() == b"g"
            monkeypatch.setattr(Records, "draw_sample", lambda _, __, items, *___: list(items))
            monkeypatch.setattr(Sampling, "has_room", lambda *_: True)
            state = pool._dispatcher.scheduler.state  # the seller's result must come first
            state.policy = state.policy._replace(checks_early=False)
            wait([pool.submit(label, b"UNIT")])
            wait_until(lambda: len(told), "the warning", 30)
    assert is_read or [future.result() for future in wrong] == [b"mg"] * 3


def test_the_bar_shows_a_file_on_its_way(open_pool, capsys):
    Path("data").write_bytes(os.urandom(5_000_000))
    with pytest.raises(KeyboardInterrupt), open_pool(progress=True) as pool:  # noqa: PT012
        pool.submit(lambda _: threading.Event().wait(), pool.share("data"))
        wait_until(lambda: " MB sent" in capsys.readouterr().err, "the bytes", 30)
        raise KeyboardInterrupt


def test_only_the_executors_threads_block_signals(open_pool):
    def read_mask():
        return [*map(int, signal.pthread_sigmask(signal.SIG_BLOCK, ()))]

    with open_pool(local=1) as pool:
        future, masks = pool.submit(read_mask), [read_mask()]
        future.add_done_callback(lambda _: masks.append(read_mask()))
        status = Path(f"/proc/self/task/{pool._buyer_thread.native_id}/status").read_text()
    assert int(status.partition("SigBlk:")[2].split()[0], 16) >> (signal.SIGTERM - 1) & 1
    assert [future.result(), *masks] == [[]] * 3


def test_only_the_needed_files_cross_and_no_key_does(lab, open_pool):
    def count(number):
        import duckdb

        return duckdb.sql(f"select sum(v) from 'part{number}.csv'").fetchall()[0][0]

    marks = {name: os.urandom(16).hex() for name in ("unused.csv", ".env", "login.txt")}
    for name, mark in marks.items():
        Path(name).write_text(mark + "-----BEGIN PRIVATE KEY-----" * (name == "login.txt"))
    for number in range(3):
        Path(f"part{number}.csv").write_text(f"v\n{number}\n10\n")
    with pytest.warns(UserWarning, match="reads") as told, open_pool(files=".") as pool:  # noqa: PT031
        assert list(pool.map(count, range(3))) == [10, 11, 12]
        hidden = pool.submit(lambda: Path(".env").read_text())
        key = pool.submit(lambda: Path("login.txt").read_text())
    assert (type(hidden.exception()), type(key.exception())) == (
        FileNotFoundError,
        econode.FunctionFailed,
    )
    assert len(told) == 2
    held = read_files(lab.folder / "seller/files").values()
    assert sum(b"v\n1\n10\n" in each for each in held) == 1
    assert not [name for name, mark in marks.items() if any(mark.encode() in x for x in held)]


def test_a_call_that_crashes_the_sandbox_fails_alone(open_pool):
    with open_pool(checks="none") as pool:
        futures = [pool.submit(lambda n: n if n != 7 else os._exit(3), n) for n in range(30)]
    assert "exited with code 3" in str(futures.pop(7).exception())
    assert [each.result() for each in futures] == [*range(7), *range(8, 30)]


def test_a_traceback_names_the_worker(node, open_pool):
    with open_pool() as pool:
        cause = pool.submit(lambda: 1 / 0).exception().__cause__
    assert f"on worker {next(iter(list_sellers(node)))}" in str(cause)


def test_an_idle_partner_is_named_as_commands_name_it(node, open_pool, monkeypatch, capsys):
    def read_remark():
        with open_pool() as pool:
            assert pool.submit(abs, -1).result() == 1
        return capsys.readouterr().err

    peer = next(iter(list_sellers(node)))
    monkeypatch.setattr(explaining, "REPORTED_JOB_SECONDS_MIN", 0)
    monkeypatch.setattr(Idleness, "list_idle", lambda _: [IdleShare(0.9, peer, f"{peer} is slow")])
    assert f" …{peer[-8:]} was 90% idle" in read_remark()
    node.ask("PUT", "/v1/names", body={"peer_id": peer, "name": "bob"})
    try:
        assert "partner bob was 90% idle during this job: bob is slow;" in read_remark()
    finally:
        node.ask("PUT", "/v1/names", body={"peer_id": peer, "name": None})


def test_the_cache_keeps_direct_results(open_pool):
    def cost():
        with open_pool(cache=True) as pool:
            assert list(pool.map(pow, range(5), [2] * 5)) == [0, 1, 4, 9, 16]
        return pool.spent

    assert (cost() > 0, cost()) == (True, 0)


def test_a_call_that_outlasts_its_allowance_goes_on(node, open_pool, monkeypatch):
    monkeypatch.setattr("econode.functions.scheduling.timing.FIRST_ALLOWANCE_SECONDS", 1)
    monkeypatch.setattr("econode.functions.scheduling.timing.LONG_SECONDS", 0.9)
    with open_pool(checks="none") as pool:
        assert pool.submit(time.sleep, 2).result(90) is None
    job = read_job(node)
    assert (job["tasks"], [(x["calls"], x["run_ms"] >= 2_000) for x in job["machines"]]) == (
        0,
        [(1, True)],
    )


def make_gated():
    """A function that returns its process id once the test has put a file into its folder."""

    def wait_for_gate():
        Path("begun").write_text(str(os.getpid()))
        while not Path("gate").exists():
            time.sleep(0.02)  # simulated work
        for name in ("begun", "gate"):
            Path(name).unlink()
        return os.getpid()

    return wait_for_gate


def find_begun(lab):
    def list_marks():
        marks = read_files(lab.folder / "seller/native/runs", "**/begun")
        return [path for path, content in marks.items() if content]

    wait_until(list_marks, "the call's start", 60)
    (mark,) = list_marks()
    return int(mark.read_text()), mark.with_name("gate")


@pytest.mark.filterwarnings("ignore:partners' results wait", "ignore:.*cannot be reached")
@pytest.mark.parametrize("is_killed", [True, False])
def test_a_call_outlives_a_restart_of_its_own_node(lab, node, open_pool, is_killed):
    with open_pool(checks="none") as pool:
        future = pool.submit(make_gated())
        pid, gate = find_begun(lab)
        if is_killed:
            lab.nodes["buyer"].kill()
        stop_all([lab.nodes["buyer"]])
        gate.touch()
        lab.start("buyer")
        assert future.result(90) == pid


def test_a_cached_call_outlives_its_program(lab, node, open_pool):
    with pytest.raises(KeyboardInterrupt), open_pool(checks="none", cache=True) as pool:  # noqa: PT012
        pool.submit(make_gated())
        pid, gate = find_begun(lab)
        raise KeyboardInterrupt
    gate.touch()
    wait_until(lambda: list((lab.folder / "seller").glob("call-results/*")), "the result", 60)
    with open_pool(checks="none", cache=True) as pool:
        assert pool.submit(make_gated()).result(60) == pid
    wait_under_way(node, 0)


def test_the_budget_holds(node, open_pool):
    with open_pool(budget=1, checks="none") as pool:  # ten seconds of one worker
        futures = [pool.submit(time.sleep, 0.5) for _ in range(40)]
    assert {each.exception() and each.exception().type for each in futures} == {
        None,
        "limit-reached",
    }
    assert (pool.spent, 0.5 < read_job(node)["machines"][0]["paid"] <= 1) == (1, True)


def test_a_token_pays_for_its_calls_and_needs_the_right_to_trade(lab, node, open_pool):
    def connect(*options):
        made = lab.type("buyer", "token", "new", f"t{len(options)}", *options)
        url = finish(node._caller._look()).url
        return econode.connect(url=url, token=made["secret"])

    records = list_sellers(node)
    with open_pool(node=connect("--may", "trade", "--spend", "3")) as pool:
        assert pool.submit(abs, -1).result() == 1
    assert list_sellers(node) == records
    assert [x["spent"] for x in lab.type("buyer", "token", "list")["tokens"]] == [pool.spent] == [1]
    params = {"run": "0" * 32, "capability": "native"}
    with connect("--may", "read") as reader, pytest.raises(econode.Refused) as refused:
        finish(reader._caller.open_socket(PATH, params, SUBPROTOCOL))
    assert refused.value.status == 403


def test_ctrl_c_stops_the_seller_and_pays_its_time(node, open_pool):
    before = sum_tabs(node, "total")
    with pytest.raises(KeyboardInterrupt), open_pool(checks="none") as pool:  # noqa: PT012
        pool.submit(time.sleep, 0).result()
        warm = sum_tabs(node, "total")
        future = pool.submit(time.sleep, 3_600)
        wait_under_way(node, 1)
        pool.submit(time.sleep, 0.2).result()
        raise KeyboardInterrupt
    assert isinstance(future.exception(0), CancelledError)
    assert pool.spent == math.ceil(sum_tabs(node, "total") - before) == read_job(node)["paid"]
    assert (sum_tabs(node, "total") - warm > 0.03, sum_tabs(node, "under_way")) == (True, 0)


def test_a_killed_program_leaves_no_call_running(lab, node):
    program = "import econode, time; econode.Executor(local=0).submit(time.sleep, 3_600).result()"
    env = {**os.environ, "ECONODE_HOME": str(lab.folder / "buyer")}
    with subprocess.Popen([sys.executable, "-c", program], env=env) as process:
        try:
            wait_under_way(node, 1)
        finally:
            process.kill()
    wait_under_way(node, 0)
    assert read_job(node)["held"] == 0


FORKING = """
import os, sys, time, econode
def wait(number):
    while number and not os.path.exists("go"): time.sleep(0.01)
    return number
with econode.Executor() as pool:
    pool.submit(wait, 0).result()
    future = pool.submit(wait, 1)
    if not os.fork():
        try: pool.submit(wait, 0)
        except RuntimeError as error: sys.exit(0 if "parent process" in str(error) else 1)
    assert os.wait()[1] == 0
    open("go", "w").close()
    assert future.result() == 1
"""


def test_a_forked_child_leaves_its_parents_executor_alone(lab, node, tmp_path):
    env = {**os.environ, "ECONODE_HOME": str(lab.folder / "buyer")}
    subprocess.run([sys.executable, "-c", FORKING], env=env, cwd=tmp_path, check=True, timeout=90)


@pytest.mark.filterwarnings("ignore:partners' results wait", "ignore:calls wait for")
def test_a_job_outlasts_a_kill_of_its_own_node(lab, node, open_pool):
    """No task fits into ten seconds, so the calls wait until the node has reached the seller."""
    with open_pool(checks="none", seconds=10) as pool:
        found = pool.map(lambda number: time.sleep(0.05) or number, range(100))  # simulated work
        assert next(found) == 0
        lab.nodes["buyer"].kill()
        lab.start("buyer")
        assert list(found) == list(range(1, 100))


@pytest.fixture(scope="module")
def third(lab):
    line = lab.type("seller", "invite")["line"]
    lab.type("third", "join", line, "--share", "--no-start", "--listen", make_address())
    lab.start("third", "up")
    lab.wait_trading("third")
    for name in ("buyer", "third"):
        lab.allow_all(name)
    lab.wait(
        "buyer", lambda x: sum(y["slots"] > 0 for y in list_sellers(x).values()) == 2, "see it"
    )
    return lab.type("third", "id")["peer_id"]


def test_two_buyers_share_a_seller(lab, third, open_pool):
    def echo(number):
        time.sleep(0.005)  # simulated work
        return number

    with (
        open_pool(checks="none", avoid=[third]) as busy,
        open_pool("third", checks="none", avoid=[lab.type("buyer", "id")["peer_id"]]) as pool,
    ):
        pool.submit(echo, 0).result()
        found = busy.map(echo, range(600))
        assert [pool.submit(echo, number).result() for number in range(20)] == list(range(20))
        assert list(found) == list(range(600))


def test_a_job_outlasts_a_killed_seller_and_sellers_check_each_other(lab, third, open_pool):
    with open_pool() as pool:
        found = pool.map(lambda number: time.sleep(0.02) or number, range(400))  # simulated work
        wait_until(lambda: "spot_within_tolerance" in pool.checks, "a checked result", 60)
        lab.nodes["third"].kill()
        assert list(found) == list(range(400))
    assert set(pool.checks) == {"spot_within_tolerance", "spot_by_buyer"}
    lab.start("third", "up")
    lab.wait("buyer", lambda node: list_sellers(node).get(third, {}).get("slots"), "see it again")


def test_a_wrong_seller_is_outvoted_and_later_jobs_avoid_it(lab, node, third, open_pool):
    is_at_third = make_is_at(lab.folder / "third")

    def double(number):
        time.sleep(0.02)  # simulated work
        return 2 * number + is_at_third()

    wrong = pytest.warns(UserWarning, match=f"worker {third} gave a wrong result")
    with wrong as told, open_pool(local=1, checks="all") as pool:
        while not len(told):
            assert list(pool.map(double, range(50))) == list(range(0, 100, 2))
    assert [list_sellers(node)[third][x] for x in ("passed", "avoided")] == [0, True]
    with open_pool() as pool:
        assert list(pool.map(double, range(20))) == list(range(0, 40, 2))


def test_partners_finish_a_job_that_they_begin_with_the_founder_off(lab, node, third, open_pool):
    def count(path):
        Path("count.txt").write_text(str(len(path.read_text())))
        return Path("count.txt")

    Path("words.txt").write_text("one two")
    lab.nodes.pop("seller").kill()
    lab.wait("buyer", lambda x: not x.ask("GET", "/v1/status")["trading"]["works"], "notice it")
    with open_pool() as pool:
        assert pool.submit(count, pool.share("words.txt")).result(60).read_text() == "7"
    assert [each["seller"] for each in read_job(node)["machines"]] == [third]
    with open_pool(checks="none") as pool, pytest.warns(UserWarning, match="paused") as told:  # noqa: PT031
        pool.submit(abs, 0).result(60)
        lab.type("third", "share", "pause")
        future = pool.submit(abs, -1)
        wait_until(lambda: len(told) or future.done(), "the warning", 60)
        lab.type("third", "share", "resume")
        assert future.result(60) == 1
