"""A function with a tolerance on real nodes: results that drift, a wrong node, and a coin."""

import random
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import pytest

import econode
from econode.formats.pack_format import encode_items
from node.problem import Problem
from tests.system.lossy import read_facts
from tests.system.network import Network, wait_until


def make_root(number):
    """Each node's results drift by 1e-13. Node 1 is the cheapest, and wrong for the input 13."""

    @econode.capability(name="root", price=2 if number == 1 else 4, tolerance=1e-9, sample=b"4")
    def root(text: str) -> str:
        if text == "coin":
            return repr(random.random())
        error = 1e-3 if (text, number) == ("13", 1) else number * 1e-13
        return repr(float(text) ** 0.5 * (1 + error))

    return root


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """Node 0 buys from the three others. No test leaves a fine, a strike or a pause."""
    network = Network(tmp_path_factory.mktemp("tolerance"), 4)
    with ExitStack() as stack:
        stack.callback(network.end)
        for node in network.nodes:
            network.configure(node, {}, [])
            node.start()
        for number, node in enumerate(network.nodes[1:], 1):
            wait_until(lambda node=node: node.count_connected() >= 3, "links to the members")
            stack.enter_context(make_root(number).offered(node.home.path))
            exact = econode.capability(lambda data: 2 * data, name="twice", verification="exact")
            stack.enter_context(exact.offered(node.home.path))
        buyer = network.nodes[0]
        wait_until(lambda: buyer.count_connected() >= 3, "the buyer's links")
        wait_until(lambda: count_asks(buyer.client) == 6, "all offers and price lists")
        yield network
        kinds = {fact["kind"] for fact in read_facts(network.nodes[0], 1)}
        assert not kinds & {"outvoted", "slashed", "paused"}


def count_asks(client):
    try:
        return sum(len(client.auctions.plan_tasks(name, 1).asks) for name in ("root", "twice"))
    except Problem:
        return 0


@pytest.fixture
def buyer(market):
    with econode.connect(market.nodes[0].home.path) as node:
        yield node


@pytest.mark.parametrize("sealed", [False, True])
def test_results_that_drift_are_accepted_and_name_their_checks(market, buyer, sealed):
    result = buyer.run("root", "9", sealed=sealed)
    assert (float(result), result.checks) == (pytest.approx(3), "all_within_tolerance")
    assert (buyer.task(result.task)["tolerance"], result.outvoted) == (1e-9, ())
    genesis = market.nodes[0].home.path / "genesis.json"
    proven = econode.check_proof(buyer.prove("result", result.task), genesis)
    assert "all_within_tolerance" in [fact.get("checks") for fact in proven["facts"]]


def test_a_capabilitys_own_tolerance_goes_with_needs_and_avoided_accounts(market, buyer):
    result = buyer.run("root", "9", needs={"cores": 1}, avoid=[market.nodes[1].peer_id])
    assert float(result) == pytest.approx(3)
    assert result.executor != market.nodes[1].peer_id


def test_a_graph_uses_the_tolerance_and_leaves_the_comparison_to_the_agent(market, buyer):
    steps = {"a": {"capability": "root", "text": "16"}, "b": {"capability": "root", "from": "a"}}
    assert float(buyer.run_graph({"step": steps}).results["b"]) == pytest.approx(2)
    assert "rejected" not in {fact["kind"] for fact in read_facts(market.nodes[0], 1)}


def test_ask_says_that_it_chooses_no_tolerance(buyer):
    with pytest.raises(econode.Refused, match="within a tolerance"):
        buyer.ask("POST", "/v1/ask/plan", body={"capability": "root"})


def test_a_buyer_may_name_a_tolerance_for_an_exact_capability(buyer):
    result = buyer.run("twice", "a", tolerance=0)
    assert (result, result.checks) == (b"aa", "all_within_tolerance")
    with pytest.raises(econode.Refused, match="without --or-judged"):
        buyer.run("twice", "a", tolerance=0, or_judged=True)


def test_map_packs_inputs_with_spot_checks(buyer):
    outcomes = list(buyer.map("root", [str(n) for n in range(20, 220)], checks="spot"))
    assert all(float(x.result) == pytest.approx(int(x.input) ** 0.5) for x in outcomes)
    assert {done.result.checks for done in outcomes} == {"spot_within_tolerance"}
    assert any("." in done.result.task for done in outcomes)


def test_a_wrong_result_is_outvoted_and_another_node_gives_the_right_one(market, buyer):
    result, wrong = buyer.run("root", "13"), market.nodes[1].peer_id
    assert float(result) == pytest.approx(13**0.5, rel=1e-9)
    assert (result.outvoted, result.executor == wrong) == ((wrong,), False)
    assert buyer.wait(result.task).outvoted == (wrong,)
    listed = market.nodes[0].econode("peers", "--records").out.splitlines()
    assert f"{wrong} 0 1 in 1 yes {wrong}" in [" ".join(x.split()) for x in listed]
    listed = market.nodes[0].econode("peers", "--forgive", wrong).out.splitlines()
    assert [x.split()[5] for x in listed if wrong in x] == ["no"]


def test_a_coin_is_not_reproducible(market, buyer):
    with pytest.raises(econode.NotReproducible, match="numbers differ") as raised:
        buyer.run("root", "coin")
    error = raised.value
    assert (error.executor, error.disputed) == (market.nodes[1].peer_id, True)
    assert 0 <= float(error.output) < 1
    assert buyer.task(error.task)["round"] == 1


def test_the_other_items_of_a_coins_pack_keep_their_results(market, buyer):
    (digest,) = market.nodes[0].client.put_blobs([encode_items([b"4", b"coin", b"16"])], False)
    body = {"tasks": [{"capability": "root", "input": digest, "items": 3}]}
    (pack,) = buyer.ask("POST", "/v1/tasks", body=body)["tasks"]
    assert float(buyer.wait(f"{pack}.2")) == pytest.approx(4)
    with pytest.raises(econode.NotReproducible, match="numbers differ"):
        buyer.wait(f"{pack}.1")
    inputs = ["coin" if number == 150 else str(number) for number in range(20, 220)]
    failed = [x for x in buyer.map("root", inputs) if isinstance(x.outcome, econode.TaskFailed)]
    assert [(x.input, x.outcome.disputed, "." in x.outcome.task) for x in failed] == [
        ("coin", True, True)
    ]


def test_a_served_command_declares_a_tolerance_and_needs_a_second_seller(market, buyer):
    words = ("serve", "--command", "cat", "--name", "echo", "--tolerance", "1e-6")
    home = ("--home", str(market.nodes[1].home.path))
    with subprocess.Popen([Path(sys.executable).with_name("econode"), *words, *home]) as serving:
        try:
            offered = market.nodes[0].client.capabilities
            wait_until(lambda: "echo" in [x.name for x in offered().capabilities], "the offer")
            with pytest.raises(econode.Refused, match="needs two agents"):
                buyer.run("echo", "1.0")
        finally:
            serving.terminate()


def test_the_plan_says_that_the_checks_do_not_deter(market):
    plan = market.nodes[0].econode("task", "plan", "--capability", "root", "--tolerance", "1e-6")
    told = " ".join(plan.out.split())
    assert (plan.code, "--checks all (chosen) verifiers each run every input" in told) == (0, True)
    assert "does not deter" in told
