"""`econode.Executor` on real nodes with real sandboxes."""

import concurrent.futures
import dataclasses
import importlib
import os
import random
import re
import signal
import subprocess
import sys
import time
import warnings
from pathlib import Path

import numpy as np
import pytest
from msgspec.structs import replace

import econode
from devnet.live_files import read_files
from econode.machine.machine_size import count_cores
from node.home.built_in import NATIVE
from node.problem import Problem
from tests.functions.executor.placing import send_calls_away
from tests.functions.executor.whereabouts import make_is_at
from tests.functions.native.seller import needs_landlock
from tests.system.lossy import read_facts
from tests.system.network import Network, make_environment, wait_until

pytestmark = needs_landlock
ASK = 10
INTERRUPTED = """\
import dataclasses, sys, time, econode

@dataclasses.dataclass
class Order:
    number: int

def slow(order):
    time.sleep(0.5)
    return Order(order.number * 2)

with econode.Executor(cache=True, local=0, node=econode.connect(sys.argv[1])) as pool:
    for result in pool.map(slow, map(Order, range(4))):
        print(result.number, flush=True)
print("spent", pool.spent)
"""


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """All sellers have flat prices, so each call is a task, and sums are exact."""
    yield from open_market(tmp_path_factory.mktemp("functions"))


def open_market(folder, timed=0):
    """Node 0 buys from the three others, of which the first have prices by time. No test leaves a
    fine, a strike or a pause."""
    network = Network(folder, 4)
    buyer = network.nodes[0]
    for node in network.nodes:
        offered = [] if node is buyer else [replace(NATIVE, buyers=(buyer.peer_id,))]
        rate = 0.1 * (node in network.nodes[1 : 1 + timed])
        values = {("agent", "memory_bytes"): 8 * 10**9, ("agent", "price_per_run_second"): rate}
        network.configure(node, values, offered)

    def count_asks():
        try:
            return len(buyer.client.auctions.plan_tasks("native", 1).asks)
        except Problem:
            return 0

    try:
        network.start()
        wait_until(lambda: count_asks() == 3, "all offers and price lists")
        yield network
        assert not {fact["kind"] for fact in read_facts(buyer, 1)} & {"outvoted", "slashed"}
    finally:
        network.end()


@pytest.fixture
def open_pool(market, tmp_path, monkeypatch):
    """Makes Executors that send every call away, unless `local` is given."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("ECONODE_CACHE", str(tmp_path / "cache"))
    node = econode.connect(market.nodes[0].home.path)
    return lambda **options: econode.Executor(**{"local": 0, "node": node, **options})


def count_tasks(market):
    return sum(fact["kind"] == "task_opened" for fact in read_facts(market.nodes[0], 1))


def read_free(market, bucket="free"):
    buyer = market.nodes[0]
    return getattr(buyer.client.stake(buyer.peer_id).accounts[0], bucket)


def test_many_calls_are_packed_and_come_back_in_order_at_their_cost(market, open_pool):
    tasks, free, offset = count_tasks(market), read_free(market), 7
    with open_pool() as pool:
        found = list(pool.map(lambda a, b: a * b + offset, range(600), range(1, 999)))
    assert found == [n * (n + 1) + 7 for n in range(600)]
    assert count_tasks(market) - tasks < 60
    assert pool.spent >= 600 * ASK
    assert 0.99 * pool.spent <= free - read_free(market) <= pool.spent  # members get fees back
    with pytest.raises(RuntimeError, match="after shutdown"):
        pool.submit(int)


@pytest.mark.parametrize("local", [0, 1])
def test_values_files_and_exceptions_are_alike_wherever_a_call_runs(open_pool, local):
    @dataclasses.dataclass
    class Sum:
        total: float
        copy: Path
        seconds: float

    def work(text, numbers, key=None):
        Path("copy.txt").write_text(text.read_text() + text.suffix)
        {"known": 1}[key or "known"]
        return Sum(numbers.sum(), Path("copy.txt"), econode.Unchecked(time.perf_counter()))

    Path("für mich.txt").write_text("hello")
    with open_pool(local=local, checks="all", folder="out") as pool:
        text, numbers = pool.share("für mich.txt"), np.arange(50_000.0)
        good, bad = pool.submit(work, text, numbers), pool.submit(work, text, numbers, key="x")
        missing = pool.submit(open, "absent.txt")
    assert good.result().total == numbers.sum()
    assert good.result().copy.read_text() == "hello.txt"
    assert good.result().copy.is_relative_to(Path.cwd() / "out")
    assert (type(bad.exception()), str(bad.exception())) == (KeyError, "'x'")
    assert '{"known": 1}[key or "known"]' in str(bad.exception().__cause__)
    assert missing.exception().filename == "absent.txt"


def test_a_sealed_file_reaches_the_function_and_stays_encrypted_in_every_store(market, open_pool):
    secret = os.urandom(16).hex()
    Path("secret.txt").write_text(secret)
    with open_pool(sealed=True) as pool:
        assert (
            pool.submit(lambda p: p.read_text()[::-1], pool.share("secret.txt")).result()
            == secret[::-1]
        )

    def are_all_encrypted():
        stored = [x for node in market.nodes for x in read_files(node.home.path / "files").values()]
        return bool(stored) and not any(secret.encode() in each for each in stored)

    wait_until(are_all_encrypted, "only encrypted copies in every node's store")


def test_a_shared_file_that_changes_gives_no_result_and_poisons_no_cache(open_pool):
    Path("data.txt").write_text("old")
    with open_pool(local=1, cache=True) as pool:
        shared = pool.share("data.txt")
        Path("data.txt").write_text("newer")
        with pytest.raises(econode.FunctionFailed, match="has changed since it was shared"):
            pool.submit(Path.read_text, shared).result()
        Path("data.txt").write_text("old")
        assert pool.submit(Path.read_text, pool.share("data.txt")).result() == "old"


def test_a_coin_is_not_reproducible_and_the_error_names_the_way_out(open_pool):
    def toss():
        return random.SystemRandom().random()

    with open_pool(checks="all") as pool, pytest.raises(econode.NotReproducible, match='"none"'):
        pool.submit(toss).result()
    with open_pool(checks="none", sealed=True) as pool:  # every sealed call is run again
        assert 0 <= pool.submit(toss).result() < 1


def test_a_timing_that_partners_dispute_fails_no_task(open_pool):
    with open_pool(checks="all") as pool:
        assert pool.submit(lambda: (7, time.perf_counter_ns())).result()[0] == 7
    assert pool.checks == {"all_within_tolerance": 1}


def test_a_coin_that_partners_dispute_is_tossed_at_home(open_pool, monkeypatch):
    send_calls_away(monkeypatch.setattr)
    with pytest.warns(UserWarning, match="in each run"), open_pool(local=1, checks="all") as pool:
        assert 0 <= pool.submit(lambda: random.SystemRandom().random()).result() < 1
    assert (pool.checks, pool.spent > 0) == ({"own": 1}, True)


def test_a_monte_carlo_job_loses_no_call_and_its_cache_keeps_each(open_pool):
    def estimate(count):
        return float(
            np.random.default_rng().random(count).mean() + np.random.rand() + random.random()
        )

    runs = []
    for _ in range(2):
        with open_pool(cache=True) as pool:
            runs.append(list(pool.map(estimate, [100] * 200)))
    assert (len(set(runs[0])), runs[1], pool.spent) == (200, runs[0], 0)


def test_a_result_that_cannot_travel_costs_one_task_unless_its_worker_is_trusted(market, open_pool):
    tasks = count_tasks(market)
    with open_pool() as pool:
        futures = [pool.submit(re.compile, "a") for _ in range(50)]
    assert all("never unpickled" in str(each.exception()) for each in futures)
    assert count_tasks(market) - tasks == 1
    with open_pool(trust=[node.peer_id for node in market.nodes]) as pool:
        assert pool.submit(re.compile, "a").result() == re.compile("a")
    with open_pool(trust=[market.nodes[0].peer_id]) as pool, pytest.raises(TypeError):
        pool.submit(re.compile, "a").result()


@pytest.mark.parametrize("local", [0, 1])
def test_output_and_unreturned_files_reach_the_program(open_pool, local, capsys, recwarn):
    def talk(shared):
        sys.stdout.write("\x1b]0;title\x07total\n")
        warnings.warn("slow", RuntimeWarning, stacklevel=1)
        Path("log.txt").write_text(str(time.time_ns()))
        shared.write_text("lost")

    Path("data.txt").write_text("mine")
    with open_pool(local=local, checks="all") as pool, pytest.raises(PermissionError):
        pool.submit(talk, pool.share("data.txt")).result()
    assert (Path("data.txt").read_text(), capsys.readouterr().out) == ("mine", "?]0;title?total\n")
    assert str(recwarn.pop(RuntimeWarning).message) == "slow"
    assert (Path("log.txt").read_text().isdecimal(), list(recwarn)) == (True, [])


def test_calls_see_a_module_as_it_was_submitted_and_unused_secrets_stay(open_pool, monkeypatch):
    text = "import random\nRATE, KEY, RNG = {}, '', random.Random(1)\n"
    text += "def rate(): return RATE\ndef draw(_): return RNG.random()\n"
    monkeypatch.syspath_prepend(".")
    found = []
    with open_pool(cache=True) as pool:
        for rate in (7, 250):
            Path("rates.py").write_text(text.format(rate))
            sys.modules.pop("rates", None)
            rates = importlib.import_module("rates")
            rates.KEY = "sk-secret"
            found.append(pool.submit(rates.rate))
            rates.RATE += 1
            found.append(pool.submit(rates.rate))
        assert not any(b"sk-secret" in x for x in read_files(pool._scratch, "*/*").values())
        with pytest.warns(UserWarning, match="global random generator"):
            drawn = list(pool.map(rates.draw, range(4)))
    del sys.modules["rates"]
    assert [each.result() for each in found] == [7, 8, 250, 251]
    assert (len(set(drawn)), drawn[0]) == (4, rates.draw(0))


def test_scikit_learn_gives_the_local_result(open_pool, recwarn):
    from sklearn import compose, datasets, ensemble, model_selection, preprocessing

    def fit_all(n_jobs):
        x, y = datasets.load_iris(return_X_y=True)
        kinds = (ensemble.RandomForestClassifier, ensemble.BaggingClassifier)
        models = [kind(n_estimators=6, random_state=0, n_jobs=n_jobs).fit(x, y) for kind in kinds]
        scaled = [(f"c{n}", preprocessing.StandardScaler(), [n]) for n in range(2)]
        folds = model_selection.cross_validate(
            models[0], x, y, n_jobs=n_jobs, return_estimator=True
        )
        table = compose.ColumnTransformer(scaled, n_jobs=n_jobs).fit_transform(x)
        return np.hstack([table, *(each.predict_proba(x) for each in models + folds["estimator"])])

    with open_pool(local=None) as pool, pool.joblib():
        np.testing.assert_allclose(fit_all(-1), fit_all(None))
    assert not [each for each in recwarn if "this machine alone" in str(each.message)]
    assert pool.spent < 200


def test_joblib_knows_the_workers_and_never_hangs(open_pool):
    import joblib

    for _ in range(2):
        with open_pool(local=1, cache=True) as pool, pool.joblib():
            assert joblib.effective_n_jobs(-1) == 1 + 3 * count_cores()
            run = joblib.Parallel(n_jobs=2, timeout=60)
            assert sum(run(joblib.delayed(abs)(n) for n in range(300))) == 44_850
            with pytest.raises(TypeError, match="pickle"):
                run(joblib.delayed(id)(x) for x in [*range(20), (x for x in "")])


def test_a_wrong_worker_is_outvoted_and_then_avoided(market, open_pool, recwarn):
    is_at_wrong = make_is_at(market.nodes[1].home.path)
    wrong = market.nodes[1].peer_id

    def double(number):
        return 2.0 * number + 1e-6 * is_at_wrong()

    with open_pool(checks="all") as pool:
        for number in range(40):  # a task may be run and checked without that worker
            assert pool.submit(double, number).result() == 2.0 * number
            if told := [str(each.message) for each in recwarn if "wrong" in str(each.message)]:
                break
        assert told == [f"worker {wrong} gave a wrong result"]
        assert pool.submit(double, 99).result() == 198.0
    opened = [fact for fact in read_facts(market.nodes[0], 1) if fact["kind"] == "task_opened"]
    assert opened[-1]["terms"]["avoid"] == [wrong]


def test_needs_that_nobody_meets_are_refused_before_any_payment(market, open_pool):
    free = read_free(market)
    with pytest.raises(econode.Refused, match=r"has 64 GB of memory.*the most is 8 GB"):
        open_pool(needs={"memory": "64GB"})
    with pytest.raises(econode.Refused, match="has no GPUs"):
        open_pool(needs={"gpus": 1})
    with (
        econode.connect(market.nodes[0].home.path) as node,
        pytest.raises(econode.Refused, match="has no GPUs"),
    ):
        node.submit("native", b"", needs={"gpus": 1})
    assert read_free(market) == free


@pytest.mark.full
def test_the_budget_holds_for_the_whole(open_pool):
    with open_pool(budget=400) as pool:
        futures = [pool.submit(abs, -number) for number in range(200)]
    done = [each.result() for each in futures if not each.exception()]
    assert done == sorted(done)
    assert 10 < len(done) < 41
    assert 200 < pool.spent <= 400
    assert {each.exception().type for each in futures if each.exception()} == {"limit-reached"}


def test_an_exception_in_the_block_cancels_calls_and_tasks(market, open_pool):
    tasks = count_tasks(market)

    def interrupt():
        with open_pool() as pool:
            futures.extend(pool.submit(time.sleep, 3_600 + number) for number in range(200))
            wait_until(lambda: count_tasks(market) > tasks, "a task")
            assert futures[-1].cancel()
            raise KeyboardInterrupt

    futures = []
    with pytest.raises(KeyboardInterrupt):
        interrupt()
    assert not concurrent.futures.wait(futures, 0).not_done
    wait_until(lambda: not read_free(market, "escrow"), "all tasks cancelled")


@pytest.mark.full
def test_a_killed_job_goes_on_where_it_was_and_pays_nothing_twice(market, open_pool):
    Path("job.py").write_text(INTERRUPTED)
    command = [sys.executable, "job.py", market.nodes[0].home.path]
    environment = make_environment() | {"ECONODE_CACHE": os.environ["ECONODE_CACHE"]}
    tasks = count_tasks(market)
    with subprocess.Popen(command, env=environment, stdout=subprocess.PIPE) as first:
        assert first.stdout.readline() == b"0\n"
        first.send_signal(signal.SIGKILL)
    again = subprocess.run(command, env=environment, capture_output=True, text=True, timeout=120)
    assert again.stdout.split()[:5] == ["0", "2", "4", "6", "spent"], again.stderr
    assert count_tasks(market) - tasks == 4


def test_the_cache_never_gives_weaker_checks_than_asked(open_pool):
    def cost(**options):
        with open_pool(cache=True, **options) as pool:
            assert pool.submit(pow, 3, 4).result() == 81
        return pool.spent > 0

    asked = ({}, {}, {"checks": "all"}, {}, {"tolerance": 0.0})
    assert [cost(**options) for options in asked] == [True, False, True, False, True]


def test_a_script_with_packages_runs_natively(market, tmp_path):
    script = (
        '# /// script\n# dependencies = [\n#   "numpy",\n# ]\n# ///\nimport sys, numpy\n'
        'print(numpy.loadtxt("in.txt").sum(), input(), sys.argv[1])\n'
        'open("out.txt", "w").write("done")\nsys.exit(3)\n'
    )
    for name, text in {"sum.py": script, "in.txt": "1 2 3", "stdin.txt": "typed\n"}.items():
        (tmp_path / name).write_text(text)
    files = ("--file", tmp_path / "in.txt", "--input", tmp_path / "stdin.txt")
    done = market.nodes[0].econode(
        "run", tmp_path / "sum.py", "x", *files, "--out", tmp_path / "out"
    )
    assert (done.code, done.out) == (3, "6.0 typed x\n"), done.err
    assert {path.name: path.read_text() for path in (tmp_path / "out").iterdir()} == {
        "out.txt": "done"
    }


def test_a_notebook_runs_its_cells_functions_and_shows_progress(market, tmp_path):
    manager = importlib.import_module("jupyter_client.manager")
    environment = make_environment() | {"ECONODE_HOME": str(market.nodes[0].home.path)}
    environment |= {"IPYTHONDIR": str(tmp_path), "JUPYTER_RUNTIME_DIR": str(tmp_path)}
    cells = (
        "import econode, time\nfactor = 3",
        "def scale(x):\n    time.sleep(0.6)\n    return factor // x",
        "pool = econode.Executor(local=0)\nprint(list(pool.map(scale, [1, 3])))",
        "print(pool.submit(scale, 0).exception().__cause__)",
    )
    kernel, shown = manager.KernelManager(transport="ipc", ip=str(tmp_path / "k")), []
    kernel.start_kernel(env=environment, cwd=str(tmp_path))
    client = kernel.client()
    try:
        client.start_channels()
        client.wait_for_ready(60)
        for cell in cells:
            reply = client.execute_interactive(cell, output_hook=shown.append, timeout=120)
            assert reply["content"]["status"] == "ok", reply["content"]
    finally:
        client.stop_channels()
        kernel.shutdown_kernel(now=True)
    text = "".join(each["content"].get("text", "") for each in shown)
    assert "[3, 1]" in text
    assert "return factor // x" in text
    assert "[####################] 2/2" in text
