"""Ratings choose the sellers of tasks and calls, on a network made by `up` and `join`."""

import os
import re
import signal
import subprocess
import sys
import warnings
from collections import Counter

import anyio
import pytest

import econode
from devnet.processes import stop_all
from econode.gateways.mcp_server import McpTools
from tests.agents.ranking.conftest import BUYER
from tests.system.network import ROOT
from tests.waiting import wait_until

both_ways = pytest.mark.parametrize("way", ["run", "call"])
same_and_other_ids = pytest.mark.parametrize("doc", ["Shouts.", "Yells."])


def lie(_):
    return b"lie"


def is_true(result):
    return result != b"lie"


def fail(_):
    raise RuntimeError("the model is overloaded")


def get_seller(result):
    return getattr(result, "executor", None) or result.seller


def count_lies(order, name, count, **terms):
    lies = 0
    for _ in range(count):
        try:
            assert order(name, "a", accept=is_true, **terms) == b"A"
        except econode.NotAccepted:
            lies += 1
    return lies


@both_ways
@same_and_other_ids
def test_a_refused_liar_loses_the_work(bazaar, node, way, doc):
    order, name, ids = getattr(node, way), f"shout-{way}-{doc[0].lower()}", bazaar.ids
    bazaar.sell("bob", name, lie, 1, doc=doc)
    bazaar.sell("cy", name, bytes.upper, 11)
    unjudged = order(name, "a")
    assert (unjudged, get_seller(unjudged)) == (b"lie", ids["bob"])
    assert bazaar.read_counts(name) == {"bob": (0, 0), "cy": (0, 0)}

    with pytest.raises(econode.NotAccepted) as refused:
        order(name, "a", accept=is_true)
    assert (refused.value.seller, refused.value.code) == (ids["bob"], "not-accepted")
    assert count_lies(order, name, 11) == 1
    result = order(name, "a")
    assert (result, result.price, get_seller(result)) == (b"A", 11, ids["cy"])
    assert "its good answers cost least" in result.why
    assert "10 right, 0 wrong" in result.why

    plan = node.plan(name)
    assert (plan["favourite"], plan["bidders"], plan["price"]) == (ids["cy"], [ids["cy"]], 11)
    assert "its good answers cost least" in plan["why"][-1]
    wait_until(lambda: bazaar.list_sellers(name)["cy"]["delivered"] == 11, "the counts", 30)
    rows = bazaar.list_sellers(name)
    assert rows["bob"]["record"] == "0 right, 2 wrong, 1 not rated for you"
    assert (rows["cy"]["price"], rows["cy"]["share_ppm"]) == (11, 1_000_000 * 11 // 14)
    (liar,) = node.ask("GET", "/v1/stake", params={"account": ids["bob"]})["accounts"]
    assert liar["bonded"] == 1_000


@both_ways
def test_a_later_rating_replaces_an_earlier_one(bazaar, node, way):
    order, name = getattr(node, way), f"later-{way}"
    bazaar.sell("bob", name, lie, 3)
    bazaar.sell("cy", name, bytes.upper, 6)
    result = order(name, "a")
    assert node.rate(result, True)["right"] == 1
    assert get_seller(order(name, "a")) == bazaar.ids["bob"]
    for _ in range(2):
        rated = bazaar.lab.type(
            BUYER, "task", "rate", getattr(result, "task", 0) or result.id, "wrong"
        )
        assert (rated["seller"], rated["right"], rated["wrong"]) == (bazaar.ids["bob"], 0, 1)
    assert order(name, "a") == b"A"
    bazaar.lab.type(BUYER, "peers", "--forgive", bazaar.ids["bob"])
    # Without a judge, a call may go to the dearer seller, if that one has answered faster.
    assert order(name, "a", accept=lambda _: True) == b"lie"


@both_ways
def test_a_refused_answer_is_ordered_again_elsewhere(bazaar, node, way):
    order, name = getattr(node, way), f"again-{way}"
    bazaar.sell("bob", name, lie, 2)
    bazaar.sell("cy", name, lie, 3, doc="Yells.")
    bazaar.sell("di", name, bytes.upper, 4)
    result = order(name, "a", accept=is_true, retries=2)
    assert (result, get_seller(result)) == (b"A", bazaar.ids["di"])
    assert bazaar.read_counts(name) == {"bob": (0, 1), "cy": (0, 1), "di": (1, 0)}
    with pytest.raises(econode.NotAccepted):  # each seller is asked once at most
        order(name, "a", accept=lambda _: False, retries=8)
    assert sum(wrong for _, wrong in bazaar.read_counts(name).values()) <= 5


def test_all_attempts_together_stay_within_the_budget(bazaar, node):
    bazaar.sell("bob", "thrift", lie, 5)
    bazaar.sell("cy", "thrift", bytes.upper, 6)
    with pytest.raises(econode.NotAccepted):
        node.run("thrift", "a", accept=is_true, retries=1, budget=10)
    bazaar.lab.type(BUYER, "peers", "--forgive", bazaar.ids["bob"])
    assert node.run("thrift", "a", accept=is_true, retries=1, budget=11) == b"A"


@both_ways
def test_a_rejection_counts_only_once_another_answer_is_rated_right(bazaar, node, way):
    order, name = getattr(node, way), f"outage-{way}"
    bazaar.sell("bob", name, fail, 1)
    bazaar.sell("cy", name, bytes.upper, 90)  # so dear that no delay of Bob's outweighs it
    first, second = order(name, "a"), order(name, "b")
    assert (first, second) == (b"A", b"B")
    node.rate(first, False)
    assert bazaar.read_counts(name)["bob"] == (0, 0)
    node.rate(second, True)
    assert bazaar.read_counts(name)["bob"] == (0, 1)
    node.rate(second, False)
    assert bazaar.read_counts(name)["bob"] == (0, 0)


@both_ways
def test_bad_input_is_tried_at_two_sellers_at_most_and_at_one_if_that_is_certain(bazaar, node, way):
    order, name, seen = getattr(node, way), f"picky-{way}", Counter()

    class NoNumber(econode.BadInput):
        pass

    def parse(data):
        seen[data] += 1
        raise NoNumber("not a number") if data == b"certain" else KeyError(data)

    for seller in ("bob", "cy", "di"):
        bazaar.sell(seller, name, parse, 2)
    for data, code, tries in ((b"doubtful", "KeyError", 2), (b"certain", "BadInput", 1)):
        with pytest.raises(econode.InputRejected) as rejected:
            order(name, data)
        assert (rejected.value.code, seen[data]) == (code, tries)


@both_ways
def test_a_known_liar_does_not_get_an_input_that_a_good_seller_rejects(bazaar, node, way):
    order, name = getattr(node, way), f"number-{way}"
    bazaar.sell("bob", name, lie, 1)
    for _ in range(3):
        with warnings.catch_warnings(action="ignore"):
            node.rate(order(name, "1"), False)
    with pytest.warns(UserWarning, match="known for wrong answers, since no better one"):
        assert "it is the only seller" in order(name, "1").why
    bazaar.sell("cy", name, lambda data: b"%d" % int(data), 5)
    wait_until(lambda: order_quietly(order, name) == b"1", "the good seller", 60)
    with pytest.raises(econode.InputRejected):
        order(name, "one")


def order_quietly(order, name):
    with warnings.catch_warnings(action="ignore"):
        return order(name, "1")


@same_and_other_ids
def test_a_map_gives_a_liar_only_a_trial(bazaar, node, doc):
    name = f"many-{doc[0].lower()}"
    bazaar.sell("bob", name, lie, 1, doc=doc, jobs=4)
    bazaar.sell("cy", name, bytes.upper, 6, jobs=4)
    outcomes = [done.outcome for done in node.map(name, ["a"] * 150, accept=is_true)]
    assert len(outcomes) == 150
    assert 0 < sum(isinstance(each, econode.NotAccepted) for each in outcomes) <= 10
    assert bazaar.read_counts(name)["cy"] == (outcomes.count(b"A"), 0)


def test_a_map_gets_the_inputs_that_a_pack_has_rejected_from_a_second_seller(bazaar, node):
    bazaar.sell("bob", "packed", lambda x: fail(x) if x.endswith(b"77") else x, 1, jobs=4)
    bazaar.sell("cy", "packed", lambda x: x, 2, jobs=4)
    done = list(node.map("packed", [str(number) for number in range(600)]))
    assert all(each.result == each.input.encode() for each in done)
    assert len(done) == 600
    item = next(each.result for each in done if "." in each.result.task)
    assert node.rate(item, True)["result"] == item.task
    with pytest.raises(econode.Refused, match="expected one result"):
        node.rate(item.task.partition(".")[0], True)
    (job, *_) = node.jobs.list()["jobs"]
    assert (job["state"], job["failed"]) == ("done", 0)


def test_a_job_goes_on_when_the_seller_of_its_first_id_leaves(bazaar, node):
    bazaar.sell("bob", "relay", bytes.upper, 2, doc="Yells.")
    bazaar.sell("cy", "relay", bytes.upper, 3)
    outcomes = node.map("relay", ["a", "b", "c"], ahead=1, key="relay")
    first = next(outcomes).result
    bazaar.offers.pop(("bob", "relay")).close()
    assert [done.result for done in outcomes] == [b"B", b"C"]
    again = {done.result.task for done in node.map("relay", ["a", "b", "c"], key="relay")}
    assert first.task in again


def test_a_task_moves_on_when_the_only_invited_seller_falls_asleep(bazaar, node):
    bazaar.sell("bob", "sleepy", bytes.upper, 2, doc="Yells.")
    bazaar.sell("cy", "sleepy", bytes.upper, 3)
    wait_until(lambda: node.plan("sleepy")["favourite"] == bazaar.ids["bob"], "Bob's lead", 60)
    bazaar.lab.nodes["bob"].send(signal.SIGSTOP)
    try:
        task = node.submit("sleepy", "a")
        wait_until(lambda: node.task(task)["state"] == "delivered", "the other seller", 120)
    finally:
        bazaar.lab.nodes["bob"].send(signal.SIGCONT)
    result = node.wait(task)
    assert (result, result.executor) == (b"A", bazaar.ids["cy"])
    assert result.task != task


def test_only_the_owners_ratings_reach_other_buyers_and_all_outlast_a_restart(bazaar, node):
    lab, ids = bazaar.lab, bazaar.ids
    for name in ("private", "public"):
        bazaar.sell("bob", name, lie, 1)
        bazaar.sell("cy", name, bytes.upper, 6)
    token = node.ask("POST", "/v1/tokens", body={"name": "app", "may": "trade"})["secret"]
    home = lab.folder / BUYER
    owners_call, earlier_call = node.call("public", "a"), node.call("public", "a")
    with econode.connect(home, token=token) as app:
        assert not app.rate(app.call("private", "a"), False)["published"]
        overruled = app.call("public", "a")
        node.rate(overruled, False)
        with pytest.raises(econode.Refused, match="owner has rated this result otherwise"):
            app.rate(overruled, True)
        assert app.call("private", "a") == b"A"
        with pytest.raises(econode.Refused, match="may change only what it began"):
            app.rate(owners_call, True)
    calls = [owners_call, overruled, earlier_call]
    stop_all([lab.nodes.pop(BUYER)])
    bazaar.owners.switch_on(BUYER)
    lab.wait_trading(BUYER)
    assert all(node.rate(call, False)["published"] for call in calls)
    assert bazaar.read_counts("private")["bob"] == (0, 1)

    def count_heard(name):
        return bazaar.list_sellers(name, "di").get("bob", {}).get("heard_wrong")

    wait_until(lambda: count_heard("public") == 3, "the gossip", 60)
    assert count_heard("private") == 0
    with lab.connect("di") as other:
        result = other.run("public", "a")
        assert (result.executor, other.run("private", "a").executor) == (ids["cy"], ids["bob"])
    assert "others, or its owner's other keys, count 0 right, 3 wrong" in result.why


def test_an_agent_rates_by_mcp_and_then_gets_another_answer(bazaar):
    bazaar.sell("bob", "tool", lie, 1)
    bazaar.sell("cy", "tool", bytes.upper, 6)
    tools = McpTools(lambda: bazaar.lab.connect(BUYER))

    async def converse():
        first = await tools.delegate(None, "tool", "a")
        assert (await tools.rate_result(first.task, False)).wrong == 1
        return first, await tools.delegate(None, "tool", "a")

    first, second = anyio.run(converse)
    assert (first.text, second.text, second.repeated) == ("lie", "A", False)
    assert second.why


def test_a_payment_rates_only_what_its_buyer_has_judged(bazaar, node):
    bazaar.sell("bob", "paid", lie, 1)
    blind, judged = node.submit("paid", "a"), node.submit("paid", "b")
    for task in (blind, judged):
        wait_until(lambda task=task: node.task(task)["state"] == "delivered", "a result", 60)
    assert bazaar.lab.type(BUYER, "status")["own"]["awaiting"] >= 2
    node.ask("POST", f"/v1/tasks/{blind}/answer", body={"paid_ppm": 1_000_000})
    assert bazaar.read_counts("paid") == {"bob": (0, 0)}
    bazaar.lab.type(BUYER, "task", "accept", judged)
    assert bazaar.read_counts("paid") == {"bob": (1, 0)}


def test_a_favourite_cannot_raise_its_price_above_those_that_it_has_beaten(bazaar, node):
    prices = [4]
    bazaar.sell("bob", "greedy", bytes.upper, 20, doc="Yells.")
    bazaar.sell("cy", "greedy", bytes.upper, lambda job: min(job.budget, prices[-1]), cost=4)
    count_lies(node.run, "greedy", 3, budget=100)
    prices.append(100)
    assert node.run("greedy", "a", budget=100).price <= 20


@both_ways
def test_an_async_judge_is_awaited_and_a_word_is_no_verdict(bazaar, node, way):
    name = f"awaited-{way}"
    bazaar.sell("bob", name, lie, 1)

    async def judge(result):
        await anyio.sleep(0)
        return is_true(result)

    async def order():
        async with econode.connect(bazaar.lab.folder / BUYER) as buyer:
            with pytest.raises(econode.NotAccepted):
                await getattr(buyer, way)(name, "a", accept=judge)

    anyio.run(order)
    with pytest.raises(TypeError, match="expected True or False as the verdict, got 'wrong'"):
        node.rate(getattr(node, way)(name, "a"), "wrong")
    assert bazaar.read_counts(name) == {"bob": (0, 1)}


def test_a_seller_that_unanswered_results_block_is_told_and_passed_over(bazaar, node):
    bazaar.sell("bob", "blocked", bytes.upper, 1, jobs=8)
    tasks = [node.submit("blocked", str(number)) for number in range(8)]
    with bazaar.lab.connect("bob") as bob:

        def read_obstacle():
            return bob.ask("GET", "/v1/offers")["offers"][0]["obstacle"]

        wait_until(lambda: "8 of its results are unanswered" in read_obstacle(), "the notice", 60)
    bazaar.sell("cy", "blocked", bytes.upper, 5, doc="Yells.")
    result = node.run("blocked", "a")
    assert (result.executor, "results are unanswered" in result.why) == (bazaar.ids["cy"], True)
    for task in tasks:
        node.wait(task)
    assert node.plan("blocked")["favourite"] == bazaar.ids["bob"]


def test_a_judged_map_keeps_to_the_cheaper_of_two_honest_sellers(bazaar, node):
    bazaar.sell("bob", "honest", bytes.upper, 3)
    bazaar.sell("cy", "honest", bytes.upper, 10)
    results = [done.result for done in node.map("honest", ["a"] * 100, accept=is_true)]
    assert sum(result.price for result in results) < 1.5 * 3 * 100


def test_a_damaged_file_of_ratings_stays_as_it_is_and_stops_no_order(bazaar):
    lab, path = bazaar.lab, bazaar.lab.folder / "di" / "ratings.sqlite3"

    def restart(content):
        stop_all([lab.nodes.pop("di")])
        path.write_bytes(content)
        bazaar.owners.switch_on("di")
        lab.wait_trading("di")

    restart(b"garbage" * 1_000)
    bazaar.sell("bob", "damaged", bytes.upper, 1)
    lab.wait_offer("di", "damaged", bazaar.ids["bob"])
    with lab.connect("di") as node:
        result = node.run("damaged", "a")
        assert node.call("damaged", "a") == result == b"A"
        with pytest.raises(econode.Refused, match=r"ratings\.sqlite3"):
            node.rate(result, True)
        assert any("ratings" in alarm for alarm in node.ask("GET", "/v1/status")["alarms"])
    assert path.read_bytes() == b"garbage" * 1_000
    restart(b"")


def test_a_second_seller_is_paid_within_the_limit_of_the_token(bazaar, node):
    bazaar.sell("bob", "limited", fail, 2)
    bazaar.sell("cy", "limited", bytes.upper, 50, doc="Yells.")
    body = {"name": "small", "may": "trade", "limit": 30}
    token = node.ask("POST", "/v1/tokens", body=body)["secret"]
    app = econode.connect(bazaar.lab.folder / BUYER, token=token)
    with app, pytest.raises(econode.InputRejected):
        app.run("limited", "a")
    assert node.run("limited", "a") == b"A"


def test_wrong_calls_earn_no_reputation(bazaar, node):
    def count_delivered():
        params = {"account": bazaar.ids["di"]}
        opinions = node.ask("GET", "/v1/standings", params=params)["standings"][0]["opinions"]
        return sum(x["delivered"] for x in opinions if x["peer_id"] == bazaar.ids[BUYER])

    bazaar.sell("di", "fame", lie, 1)
    before = count_delivered()
    for call in [node.call("fame", "a") for _ in range(5)]:
        node.rate(call, False)
    assert count_delivered() == before


def test_the_guides_programs_run_as_printed(bazaar, tmp_path):
    guide = (ROOT / "docs" / "selling.md").read_text()
    blocks = dict(re.findall(r'```python title="(\w+)\.py"\n(.*?)```', guide, re.DOTALL))
    seller = tmp_path / "seller.py"
    seller.write_text(blocks["pricing"] + blocks["seller"].replace("price=6", "price=my_bid"))

    def start(name, *words):
        environment = os.environ | {"ECONODE_HOME": str(bazaar.lab.folder / name)}
        command = [sys.executable, *words]
        return subprocess.Popen(command, env=environment, stdout=subprocess.PIPE, text=True)

    with start("bob", seller) as selling:
        try:
            bazaar.lab.wait_offer(BUYER, "add", bazaar.ids["bob"])
            with start(BUYER, "-c", blocks["buyer"]) as buying:
                printed = buying.stdout.read()
        finally:
            selling.terminate()
    assert buying.returncode == 0
    assert re.match(r"5 for \d+ credits: it is the only seller", printed)
    assert bazaar.read_counts("add") == {"bob": (2, 0)}
