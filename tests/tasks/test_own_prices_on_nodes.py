"""Sellers on real nodes whose own code sets their prices, for tasks and for calls."""

import itertools
import threading
from contextlib import ExitStack, contextmanager

import pytest

import econode
from node.home.config import CapabilityConfig
from tests.system.lossy import read_facts
from tests.system.network import Network, wait_until

JUDGING = {"accept": bool}
"""The buyer's options in the two tests of competition: its verdicts are on."""
COSTS = (20, 40)
STRATEGIES = """\
import time
from crdt.facts.auctions import BundleBid
from protocols.agents.strategies import Decision

class Mine:
    def decide(self, view, rng):
        if view.input_bytes == 4:
            time.sleep(3600)
        return Decision(tuple(BundleBid(each.lots, each.amount + 1) for each in view.worth))

mine = Mine()

def by_size(job):
    return 20 + job.input_bytes
"""


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    """Node 0 buys from the two others. No test leaves a fine or a pause."""
    network = Network(tmp_path_factory.mktemp("prices"), 3)
    seller = network.nodes[1]
    (seller.home.path / "mine.py").write_text(STRATEGIES)
    cat = {"kind": "command", "target": ("cat",), "verification": "accepted"}
    entries = [
        CapabilityConfig(name="inherits", price_base=7, **cat),
        CapabilityConfig(name="names", strategy="mine:by_size", **cat),
    ]
    for node in network.nodes:
        network.configure(node, {})
    network.configure(seller, {("agent", "strategy"): "mine:mine"}, entries)
    try:
        network.start()
        yield network
        kinds = {fact["kind"] for fact in read_facts(network.nodes[0], 1)}
        assert not kinds & {"slashed", "paused"}
    finally:
        network.end()


@pytest.fixture
def buyer(network):
    with econode.connect(network.nodes[0].home.path) as node:
        yield node


def wait_asks(network, name, count=1):
    plan = network.nodes[0].client.auctions.plan_tasks
    wait_until(lambda: len(plan(name, 1).asks) == count, f"the prices of {name}")


@contextmanager
def selling(network, name, *prices, **terms):
    """One seller of `name` for each of `prices`."""
    with ExitStack() as stack:
        for node, price in zip(network.nodes[1:], prices, strict=False):
            echo = econode.capability(
                lambda data: data, name=name, price=price, verification="accepted", **terms
            )
            stack.enter_context(echo.offered(node.home.path))
        wait_asks(network, name, len(prices))
        yield


def pay_task(buyer, name, data="x", **options):
    return buyer.task(buyer.run(name, data, **options).task)["price"]


def undercut(cost, seen):
    """Starts at three times the cost, keeps a price that wins, and else goes a quarter lower."""

    def bid(job):
        seen.append(job)
        if not job.recent_prices:
            return 3 * cost
        return job.last_bid if job.won_last else max(cost, job.last_price * 3 // 4)

    return bid


def is_near_second_cost(price):
    return 0.75 * COSTS[1] <= price <= 1.25 * COSTS[1]


@pytest.mark.parametrize("mechanism", ["vickrey", "first_price"])
def test_competition_brings_tasks_near_the_second_lowest_cost(network, buyer, mechanism):
    name = mechanism.replace("_", "-")
    with selling(network, name, *(undercut(cost, []) for cost in COSTS)):
        prices = [pay_task(buyer, name, mechanism=mechanism, **JUDGING) for _ in range(10)]
    assert prices[0] >= 3 * COSTS[0]
    assert all(map(is_near_second_cost, prices[-3:])), prices


def test_competition_brings_calls_near_the_second_lowest_cost(network, buyer):
    cheap, dear, prices = [], [], []

    def has_settled():
        prices.append(buyer.call("called", "x", **JUDGING).price)
        is_decided = dear[-1].last_bid == COSTS[1] and not dear[-1].won_last
        return is_decided and all(job.won_last for job in cheap[-2:])

    with selling(network, "called", undercut(COSTS[0], cheap), undercut(COSTS[1], dear)):
        wait_until(has_settled, "the dearer seller loses at its cost", 90)
    assert prices[0] >= 3 * COSTS[0]
    assert is_near_second_cost(prices[-1]), [price for price, _ in itertools.groupby(prices)]
    assert len(cheap) < len(prices)


def test_the_guides_function_prices_a_first_task_and_a_call(network, buyer):
    seen = []

    def my_bid(job):
        seen.append(job)
        return None if job.budget < 6 else max(6, job.last_price - 1)

    with selling(network, "guide", my_bid, jobs=2):
        assert buyer.call("guide", "x").price == 9
        assert [pay_task(buyer, "guide", "abc") for _ in range(2)] == [9, 8]
        with pytest.raises(econode.TaskFailed):
            buyer.run("guide", "x", budget=5)
    first, second = [job for job in seen if job.kind == "task"][:2]
    assert (first.buyer, first.input_bytes, first.slots) == (network.nodes[0].peer_id, 3, 2)
    assert (first.recent_prices, first.pays_own_bid) == ((), True)
    assert (second.recent_prices, second.won_last, second.last_bid) == ((9,), True, 9)


def test_a_packs_bid_is_the_price_of_one_input_times_their_number(network, buyer):
    seen = []
    with selling(network, "packed", lambda job: seen.append(job) or 5):
        outcomes = list(buyer.map("packed", [str(n) for n in range(300)]))
    tasks = {outcome.result.task.partition(".")[0] for outcome in outcomes}
    assert sum(buyer.task(task)["price"] for task in tasks) == 5 * 300
    assert max(job.items for job in seen) > 1


def test_the_default_budget_covers_a_high_price_that_never_repeats(network, buyer):
    prices = itertools.count(700)
    with selling(network, "dear", lambda job: next(prices) if job.kind == "task" else None):
        assert 700 < pay_task(buyer, "dear") < 1_000
        with pytest.raises(econode.Error, match="names no price for calls"):
            buyer.call("dear", "x")


@pytest.mark.parametrize(
    ("fault", "told"),
    [("raises", "ZeroDivisionError"), ("hangs", "a price within"), ("text", "got 'cheap'")],
)
def test_a_failing_function_passes_and_its_owner_is_told(network, buyer, caplog, fault, told):
    release = threading.Event()
    faults = {"raises": lambda: 1 // 0, "hangs": release.wait, "text": lambda: "cheap"}
    seller = network.nodes[1]
    with selling(network, fault, lambda job: faults[fault]() if job.buyer else 1, 30):
        assert buyer.run(fault, "x").executor == network.nodes[2].peer_id
        assert any(told in warning for warning in seller.client.status().warnings)
        wait_until(lambda: told in caplog.text, "the program's log")
    release.set()


def test_a_shipped_strategy_bids_from_the_cost(network, buyer):
    with selling(network, "shipped", "truthful", cost=13):
        assert pay_task(buyer, "shipped") == 13


def test_strategies_of_the_config_set_prices_and_outlive_a_hang(network, buyer):
    wait_asks(network, "inherits")
    wait_asks(network, "names")
    assert (pay_task(buyer, "inherits"), buyer.call("inherits", "x").price) == (8, 8)
    assert (pay_task(buyer, "names", "abc"), buyer.call("names", "x").price) == (23, 20)
    with pytest.raises(econode.TaskFailed):
        buyer.run("inherits", "hang")
    warnings = network.nodes[1].client.status().warnings
    assert any("the strategy mine:mine failed" in warning for warning in warnings)

    def sells_again():
        try:
            return pay_task(buyer, "inherits") == 8
        except econode.TaskFailed:
            return False

    wait_until(sells_again, "a new process for the strategy")
