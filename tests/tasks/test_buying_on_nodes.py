"""Buyers that name no terms, have few credits, or send inputs that are bad or large."""

from concurrent.futures import ThreadPoolExecutor

import pytest

import econode
from econode.formats.failure_codes import is_task_ended_refusal
from node.home.config import CapabilityConfig
from protocols.ledger.semantics import SUPPORTED
from tests.system.conftest import count_offers
from tests.system.network import Network, wait_reached, wait_until

PICKY = """\
def echo(data):
    if data.startswith(b"bad"):
        raise KeyError("no such column")
    return data
"""
ECHO = {"kind": "python", "target": "picky:echo"}


def run_market(folder, semantics):
    """Node 0 only buys; the others ask 10, 12 and 40 for `echo`, and one offers two more."""
    network = Network(folder, 4, semantics=semantics)
    for node, price in zip(network.nodes[1:], (10, 12, 40), strict=True):
        (node.home.path / "picky.py").write_text(PICKY)
        offered = [CapabilityConfig(name="echo", price_base=price, **ECHO)]
        offered.append(CapabilityConfig(name="even", **ECHO))
        if price == 10:
            offered.append(CapabilityConfig(name="alone", verification="accepted", **ECHO))
            offered.append(
                CapabilityConfig(name="dear", verification="accepted", price_base=10**6, **ECHO)
            )
        network.configure(node, {("limits", "output_bytes_max"): 16 << 20}, offered)
    try:
        network.start()
        wait_until(lambda: count_offers(network) == 8, "all capabilities offered")
        plan = network.nodes[0].client.auctions.plan_tasks
        wait_until(lambda: len(plan("echo", 1).asks) == 3, "all price lists")
        yield network
    finally:
        network.end()


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    yield from run_market(tmp_path_factory.mktemp("buying"), SUPPORTED)


@pytest.fixture
def old_market(tmp_path):
    yield from run_market(tmp_path, 4)


@pytest.fixture
def buyer(market):
    with econode.connect(market.nodes[0].home.path) as node:
        yield node


@pytest.fixture
def poor(market):
    """The buyer has 300 credits for the time of a test: enough to open four tasks."""
    node, banker = market.nodes[:2]
    lent = node.client.stake(node.peer_id).accounts[0].free - 301
    node.client.transfer(banker.peer_id, lent)
    yield node
    position = banker.client.transfer(node.peer_id, lent).position
    wait_reached(node, position)


def test_a_task_without_terms_costs_what_sellers_ask(buyer):
    plan = buyer.plan("echo")
    assert (plan["asks"], plan["budget"], plan["check_fee"]) == ([10, 12, 40], 18, 14)
    assert buyer.plan("echo", input_bytes=5 << 20)["asks"] == [15, 17, 45]
    result = buyer.run("echo", "hello")
    task = buyer.task(result.task)
    assert (result, result.checked, task["budget"]) == (b"hello", True, 18)
    assert 10 <= result.price <= 18
    assert task["deadline_ms"] - task["opened_ms"] == 7 * 24 * 3_600_000
    prices = {each["name"]: each for each in buyer.ask("GET", "/v1/market/prices")["prices"]}
    assert prices["echo"]["recent"][0] == result.price
    assert buyer.ask_for("even", "hello").price <= 15


def test_a_lone_seller_gets_its_ask_and_its_result_is_marked(buyer):
    result = buyer.run("alone", "hello")
    assert (result.price, result.checked, buyer.task(result.task)["checked"]) == (10, False, False)
    with pytest.raises(econode.Refused, match="set a budget of 1000000"):
        buyer.run("dear", "hello")


def test_a_budget_that_nobody_takes_is_explained(buyer):
    with pytest.raises(econode.TaskFailed, match=r"ask 10 to 40 credits .* give 12 or more") as end:
        buyer.run("echo", "hello", budget=3)
    assert end.value.code == buyer.task(end.value.task)["reason_code"] == "no-bid"
    with pytest.raises(econode.Refused) as refused:
        buyer.cancel(end.value.task)
    assert is_task_ended_refusal(refused.value)
    assert refused.value.where


def test_a_tokens_limit_counts_the_chosen_budget_and_the_check_fees(market, buyer):
    made = market.nodes[0].econode(
        "token", "new", "small", "--may", "trade", "--spend", 70, "--json"
    )
    with econode.connect(market.nodes[0].home.path, token=made.document["secret"]) as node:
        with pytest.raises(econode.Refused, match=f"may cost {18 + 4 * 14 + 1} credits"):
            node.run("echo", "hello")
        assert [done.result for done in node.map("alone", list("abcdef"))].count(b"a") == 1


def test_map_keeps_to_the_free_credits_and_one_bad_input_spoils_no_other(poor, buyer, tmp_path):
    inputs = [b"%d" % n for n in range(7)] + [b"bad", tmp_path / "absent", bytes((64 << 20) + 1)]
    ends = {done.number: done.outcome for done in buyer.map("even", inputs)}
    assert [ends[n] for n in range(7)] == inputs[:7]
    assert (type(ends[7]), ends[7].code) == (econode.InputRejected, "KeyError")
    assert "absent" in str(ends[8])
    assert "at most 67108864" in str(ends[9])


def test_a_folder_and_a_graph_keep_to_the_free_credits(poor, buyer, tmp_path):
    for number in range(6):
        (tmp_path / f"{number}.txt").write_text(str(number))
    done = poor.econode(
        "task", "submit", "--capability", "even", "--dir", tmp_path, "--wait", "--json"
    )
    assert [task["state"] for task in done.document["tasks"]] == ["settled"] * 6
    graph = {"step": {"copy": {"capability": "even", "files": "[0-3].txt"}}}
    assert buyer.run_graph(graph, folder=tmp_path).results["copy"].split() == [
        b"0",
        b"1",
        b"2",
        b"3",
    ]


def test_a_larger_budget_waits_or_is_cut(poor, buyer):
    with ThreadPoolExecutor() as pool:
        results = pool.map(lambda text: buyer.run("alone", text, budget=200), "abc")
        assert list(results) == [b"a", b"b", b"c"]
    assert buyer.task(buyer.run("echo", "hello", budget=10**12).task)["budget"] == 40
    with pytest.raises(econode.Refused, match="the account has"):
        buyer.run("dear", "hello", budget=10**6)


def test_a_graph_follows_the_size_of_its_inputs(buyer, tmp_path):
    (tmp_path / "large").write_bytes(bytes(9 << 20))
    steps = {"a": {"capability": "even", "file": "large"}, "b": {"capability": "even", "from": "a"}}
    assert len(buyer.run_graph({"step": steps}, folder=tmp_path).results["b"]) == 9 << 20


@pytest.mark.full
def test_twenty_inputs_of_ten_megabytes(buyer):
    inputs = (bytes([n]) * 10**7 for n in range(20))
    assert [done.result == done.input for done in buyer.map("even", inputs)] == [True] * 20


def test_version_4_pays_asks_and_keeps_the_name_of_what_is_withdrawn(old_market):
    with econode.connect(old_market.nodes[0].home.path) as node:
        assert node.run("alone", "hello", budget=500).price == 10
        result = node.run("echo", "hello", budget=500_000)  # no seller has such deposits
        assert node.task(result.task)["budget"] == 40
        with pytest.raises(econode.Refused, match="version 5"):
            node.run("echo", "hello", check_fee=5)

        @econode.capability(price=3)
        def brief(text: str) -> str:
            return text

        with brief.offered(old_market.nodes[1].home.path):
            wait_until(lambda: count_offers(old_market) == 9, "the function offered")
            result = node.run("brief", "hello")
        wait_until(lambda: count_offers(old_market) == 8, "the offer withdrawn")
        assert (result.price, node.task(result.task)["capability"]) == (3, "brief")
