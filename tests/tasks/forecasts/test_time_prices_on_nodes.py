"""Prices by time, forecasts and second copies, on real nodes."""

import re
import statistics
import time
import warnings

import httpx
import pytest

import econode
from devnet.bench.jobs.lab import open_lab
from node.home.folder import Home

NAMES = ("buyer", "one", "two", "three")
WORK = """import os, time
def nap(data):
    if data.startswith(b"stall"):  # at the first agent that gets it
        try:
            os.mkdir(os.path.join(os.path.dirname(__file__), data.decode()))
            time.sleep(15)
        except FileExistsError:
            pass
    time.sleep(data.count(b"z") / 10)
    return data
"""
pytestmark = pytest.mark.full


@pytest.fixture(scope="module")
def lab(tmp_path_factory):
    with open_lab(NAMES, tmp_path_factory.mktemp("time")) as lab:
        (lab.folder / "naps.py").write_text(WORK)
        lab.environment["PYTHONPATH"] = str(lab.folder)
        yield lab


def read_free(node):
    me = node.ask("GET", "/v1/status")["peer_id"]
    return next(x["free"] for x in node.ask("GET", "/v1/stake")["accounts"] if x["peer_id"] == me)


def test_ten_thousand_small_items_cost_far_less_than_a_credit_each(lab):
    inputs = [b"%d" % number for number in range(10_000)]
    lab.sell(NAMES[1:], "naps:nap", "--name", "echo", "--verification", "exact")
    with lab.connect() as node:
        before = read_free(node)
        assert {each.outcome for each in node.map("echo", inputs)} == set(inputs)
        print("credits:", spent := before - read_free(node))
    lab.stop_selling()
    assert spent < 2_500


@pytest.fixture(scope="module")
def node(lab):
    """It has bought 25 runs of 0.3 s."""
    lab.sell(NAMES[1:], "naps:nap", "--per-second", "10", "--verification", "exact", "--jobs", "4")
    with lab.connect() as node:
        node.prices = [node.run("nap", b"zzz%9d" % number).price for number in range(25)]
        yield node


def test_lone_tasks_pay_their_time_and_the_plan_knows_it(lab, node):
    assert lab.count_burned() == 0
    # A run takes its 0.3 s at least, and each of three sellers may carry a credit on.
    assert sum(node.prices) > 3 * 25 - 3
    assert statistics.median(node.prices) <= 7
    assert node.plan("nap")["price"] <= 7
    found = node.plan("nap", input_bytes=12)["forecast"]
    assert 300 <= found["half_ms"] <= found["most_ms"]
    assert (found["failed"], found["shortfall"]) == (0, "")
    assert "your own" in found["why"]
    earned = [
        x
        for name in NAMES[1:]
        for x in lab.type(name, "market", "earnings")["offers"]
        if x["name"] == "nap"
    ]
    assert sum(x["credits"] for x in earned) > sum(node.prices)
    assert all("your rate is 10" in x["why"][0] and "it last bid" in x["why"][1] for x in earned)
    url = Home(lab.folder / "one").load_info().api_url
    token = {"authorization": f"Bearer {Home(lab.folder / 'one').load_token()}"}
    metrics = httpx.get(f"{url}/metrics", headers=token).text
    assert re.search(r'econode_work_waiting_seconds{.*"nap".*} 0', metrics)


@pytest.mark.parametrize("limit", [{}, {"budget": 5_000}])
def test_a_step_of_a_graph_pays_for_a_run_beyond_its_budget(node, limit):
    """Inputs of another size leave the times of the other tests' inputs as they are."""
    for number in range(3):
        node.run("nap", b"%60d" % number)
    text = "z" * 30 + f"{len(limit):30}"
    steps = {"a": {"capability": "nap", "text": text}, "b": {"capability": "nap", "from": "a"}}
    before = {x["id"] for x in node.ask("GET", "/v1/tasks", params={"limit": 500})["tasks"]}
    assert node.run_graph({"step": steps} | limit).results["b"] == text.encode()
    tasks = node.ask("GET", "/v1/tasks", params={"limit": 500})["tasks"]
    paid = [(x["price"], x["budget"]) for x in tasks if x["id"] not in before]
    assert [price >= 29 > budget for price, budget in paid] == [True, True]


def test_a_job_beyond_the_limit_of_a_token_says_so_before_it_starts(lab, node):
    made = node.ask("POST", "/v1/tokens", body={"name": "small", "may": "trade", "limit": 100})
    url = Home(lab.folder / "buyer").load_info().api_url
    with econode.connect(url=url, token=made["secret"]) as limited:
        told = limited.plan("nap", count=1_000, input_bytes=12)["forecast"]["shortfall"]
    assert "the API token 'small' has 100 left" in told
    assert not node.plan("nap", count=1_000, input_bytes=12)["forecast"]["shortfall"]


def test_a_job_beyond_the_credits_says_so_before_it_starts(lab, node):
    node.transfer(lab.peer_ids["one"], read_free(node) - 30_000)
    with warnings.catch_warnings(action="error"), pytest.raises(UserWarning, match="stops after"):
        next(node.map("nap", [b"zzz123456789"] * 50_000))
    assert not node.ask("GET", "/v1/tasks", params={"state": "opened"})["tasks"]


def test_a_stalled_run_is_overtaken_by_its_copy(lab, node):
    assert node.run("nap", b"stall-1", hurry=True) == b"stall-1"
    for number in range(10):  # each tenth task may be copied
        node.run("nap", b"z%11d" % number, hurry=True)
    (file := lab.folder / "input").write_bytes(b"stall-2")
    words = ("--capability", "nap", "--input", str(file), "--out", "out", "--hurry")
    lab.type("buyer", "task", "submit", *words)
    assert [x.read_bytes() for x in (lab.folder / "out").iterdir()] == [b"stall-2"]
    cancelled = node.ask("GET", "/v1/tasks", params={"state": "cancelled"})["tasks"]
    assert any(node.ask("GET", f"/v1/tasks/{x['id']}")["state"] == "settled" for x in cancelled)


@pytest.mark.full
@pytest.mark.timeout(1_200)
def test_copies_end_stalled_tasks_sooner_for_little_more(node):
    def measure(hurry):
        before, stalled = read_free(node), []
        for number in range(200):
            kind, began = b"stall" if number % 33 == 20 else b"usual", time.monotonic()
            node.run("nap", b"%szzz%d%03d" % (kind, hurry, number), hurry=hurry)
            stalled += [time.monotonic() - began] * (kind == b"stall")
        return statistics.median(stalled), before - read_free(node)

    (quick_s, credits), (slow_s, usual) = measure(True), measure(False)
    print(f"stalled: {quick_s:.1f} s against {slow_s:.1f}; credits: {credits} against {usual}")
    assert quick_s <= 0.6 * slow_s
    assert credits <= 1.06 * usual
