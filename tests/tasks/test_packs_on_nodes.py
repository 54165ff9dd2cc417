"""Many short inputs share tasks, and each keeps its own result, error, price and proof."""

import json
import math

import msgspec
import pytest
import trio

import econode
from econode.formats.pack_format import encode_items
from identity.errors import InvalidBytes
from node.home.config import CapabilityConfig
from node.home.folder import read_genesis
from protocols.extras.graphs.receipt import GraphReceipt, check_receipt
from protocols.ledger.proofs.light import make_anchor
from tests.system.conftest import count_offers
from tests.system.network import Network, wait_until
from tests.system.network import econode as command
from tests.system.test_telemetry import find, read_metrics

WORK = """\
import os
seen = []
def twice(data):
    if data.startswith(b"bad"):
        raise KeyError(f"no column {data.decode()}")
    if data.startswith(b"crash"):
        os.abort()
    seen.append(data)
    if seen[-2:] == [b"before", b"flaky"]:
        os.abort()
    return data * 2
"""
TWICE = {"kind": "python", "target": "packed:twice"}


@pytest.fixture(scope="module")
def market(tmp_path_factory):
    """Node 0 buys from the three others."""
    network = Network(tmp_path_factory.mktemp("packs"), 4)
    for node in network.nodes[1:]:
        (node.home.path / "packed.py").write_text(WORK)
        offered = [CapabilityConfig(name="twice", **TWICE)]
        offered.append(CapabilityConfig(name="unchecked", verification="accepted", **TWICE))
        network.configure(node, {}, offered)
    try:
        network.start()
        wait_until(lambda: count_offers(network) == 6, "all capabilities offered")
        plan = network.nodes[0].client.auctions.plan_tasks
        wait_until(lambda: len(plan("twice", 1).asks) == 3, "all price lists")
        yield network
    finally:
        network.end()


@pytest.fixture
def buyer(market):
    with econode.connect(market.nodes[0].home.path) as node:
        yield node


def make_inputs(count, **special):
    """Numbers, with each keyword at the place that it names."""
    inputs = [b"%d" % number for number in range(count)]
    for word, place in special.items():
        inputs[place] = word.encode()
    return inputs


def count_tasks(outcomes):
    return len({done.outcome.task[:64] for done in outcomes})


def read_free(market, buyer):
    found = buyer.ask("GET", "/v1/stake", params={"account": market.nodes[0].peer_id})
    return found["accounts"][0]["free"], found["burned"]


def test_each_item_keeps_its_result_error_price_and_proof(market, buyer):
    inputs = make_inputs(2_000, bad=700, bad_too=1_999)
    outcomes = sorted(buyer.map("twice", inputs, budget=12), key=lambda done: done.number)
    assert [done.input for done in outcomes] == inputs
    assert count_tasks(outcomes) < 200
    good = [done for done in outcomes if not done.input.startswith(b"bad")]
    assert all(done.result == 2 * done.input and done.result.checked for done in good)
    assert {done.result.price for done in good} <= {10, 11}
    failed = outcomes[700].outcome
    assert (type(failed), failed.code) == (econode.InputRejected, "KeyError")
    assert "no column bad" in failed.detail
    assert buyer.task(failed.task)["reason"] == failed.detail
    with pytest.raises(econode.InputRejected):
        buyer.wait(failed.task)

    result = outcomes[701].result
    shown = buyer.task(result.task)
    assert "." in result.task
    assert (shown["id"], shown["price"], shown["budget"]) == (result.task, result.price, 12)
    assert buyer.wait(result.task) == b"701701"
    proof, genesis = buyer.prove("result", result.task), market.nodes[0].home.genesis_path
    assert econode.check_proof(proof, genesis)["item"]["output"] == shown["output"]
    forged = json.loads(proof)
    forged["id"] = outcomes[702].result.task
    with pytest.raises(ValueError, match=r"does not hold this output|not those about"):
        econode.check_proof(json.dumps(forged).encode(), genesis)
    forged = json.loads(proof)
    forged["item"]["output"] = buyer.task(outcomes[702].result.task)["output"]
    with pytest.raises(ValueError, match="does not hold this output"):
        econode.check_proof(json.dumps(forged).encode(), genesis)
    with pytest.raises(econode.Refused, match="has no item 16000"):
        buyer.task(f"{result.task[:64]}.16000")
    with pytest.raises(econode.Refused, match="only as a whole"):
        buyer.cancel(result.task)


def test_an_item_that_ends_its_worker_fails_alone_and_fines_nobody(market, buyer):
    burned = read_free(market, buyer)[1]
    outcomes = {
        done.input: done.outcome for done in buyer.map("twice", make_inputs(400, crash=300))
    }
    assert "SIGABRT" in outcomes.pop(b"crash").detail
    assert all(result == 2 * given for given, result in outcomes.items())
    assert len(outcomes) == 399
    assert read_free(market, buyer)[1] == burned


@pytest.mark.parametrize("is_async", [False, True])
def test_results_that_wait_together_are_accepted_in_one_round(market, buyer, is_async):
    inputs, seen = make_inputs(24), []

    def count_delivered():
        return len(buyer.ask("GET", "/v1/tasks", params={"state": "delivered"})["tasks"])

    def accept(result):
        if not seen:
            wait_until(lambda: count_delivered() > 1, "several results")
        seen.append(result)
        return result != b"77"

    async def map_async():
        async with econode.connect(market.nodes[0].home.path) as node:
            return [done async for done in node.map("unchecked", inputs, accept=accept)]

    found = trio.run(map_async) if is_async else list(buyer.map("unchecked", inputs, accept=accept))
    assert sorted(seen) == sorted(2 * each for each in inputs)
    outcomes = {done.input: done.outcome for done in found}
    assert "not accepted" in outcomes.pop(b"7").detail
    assert outcomes == {each: 2 * each for each in inputs if each != b"7"}
    times_ms = {buyer.task(result.task)["ended_ms"] for result in outcomes.values()}
    assert len(times_ms) < len(outcomes)  # answers in a row are each in a batch of their own


def test_a_verdict_is_sent_although_accept_fails_on_the_next_result(buyer, monkeypatch):
    monkeypatch.setattr("econode.tasks.acceptance.JUDGING_S_MAX", math.inf)
    seen = []

    def list_delivered():
        return buyer.ask("GET", "/v1/tasks", params={"state": "delivered"})["tasks"]

    def accept(result):
        if seen:
            raise ZeroDivisionError
        wait_until(lambda: len(list_delivered()) == 2, "both results")
        seen.append(result)
        return False

    with pytest.raises(ZeroDivisionError):
        list(buyer.map("unchecked", [b"a", b"b"], accept=accept))
    (unanswered,) = list_delivered()
    assert buyer.wait(unanswered["id"]) != seen[0]


def wait_until_paid(buyer, tasks):
    wait_until(lambda: all(buyer.task(task)["state"] == "settled" for task in tasks), "timeouts")


def make_slow_accept(buyer, refused):
    """Return an `accept` that misses the time for its answer, as when a laptop sleeps."""

    def accept(result):
        delivered = buyer.ask("GET", "/v1/tasks", params={"state": "delivered"})["tasks"]
        wait_until_paid(buyer, [task["id"] for task in delivered])
        return result != refused

    return accept


def test_a_job_goes_on_although_its_answers_come_too_late(buyer):
    accept = make_slow_accept(buyer, refused=b"bb")
    found = buyer.map("unchecked", [b"a", b"b", b"c"], accept=accept, accept_ms=1_000)
    outcomes = {done.input: done.outcome for done in found}
    assert "changed no payment" in outcomes.pop(b"b").detail
    assert outcomes == {b"a": b"aa", b"c": b"cc"}


def test_a_run_has_its_result_although_its_answer_comes_too_late(buyer):
    accept = make_slow_accept(buyer, refused=None)
    assert buyer.run("unchecked", b"a", accept=accept, accept_ms=1_000) == b"aa"


def test_accept_sees_a_result_that_was_paid_before_the_wait_began(buyer):
    task = buyer.submit("unchecked", b"a", accept_ms=1_000)
    wait_until_paid(buyer, [task])
    with pytest.raises(econode.TaskFailed, match="changed no payment"):
        buyer.wait(task, accept=lambda result: result != b"aa")
    assert buyer.wait(task, accept=lambda result: result == b"aa") == b"aa"


@pytest.mark.full
def test_accept_judges_each_item_and_only_refused_ones_go_unpaid(market, buyer):
    seen, burned = [], read_free(market, buyer)[1]

    def accept(result):
        seen.append(result)
        return result != b"450450"

    inputs = make_inputs(600, bad=350)  # a judged map packs only once its sellers have a record
    outcomes = {done.input: done.outcome for done in buyer.map("unchecked", inputs, accept=accept)}
    assert sorted(seen) == sorted(2 * each for each in inputs if each != b"bad")
    assert isinstance(outcomes.pop(b"bad"), econode.InputRejected)
    refused = outcomes.pop(b"450")
    assert "not accepted" in refused.detail
    assert all(result == 2 * given for given, result in outcomes.items())
    items = buyer.task(refused.task[:64])["items"]
    assert items > 1
    assert 10 <= read_free(market, buyer)[1] - burned <= 11 + items  # and the pack's bonus


@pytest.mark.full
def test_a_named_ahead_bounds_the_inputs_in_progress(buyer):
    read, outcomes = [], []
    inputs = (read.append(number) or b"%d" % number for number in range(1_000))
    for done in buyer.map("twice", inputs, ahead=200):
        assert len(read) - len(outcomes) <= 200
        outcomes.append(done)
    assert len(outcomes) == 1_000 > 2 * count_tasks(outcomes)


def test_a_pack_by_hand_is_checked_before_anything_is_paid(market, buyer):
    client = market.nodes[0].client
    (digest,) = client.put_blobs([encode_items([b"a", b"b"])], False)
    free = read_free(market, buyer)
    for task, options, said in (
        ({"items": 3}, {}, "expected 3 items"),
        ({"items": 2}, {"audit_ppm": 1_000}, "cannot be encrypted, judged"),
    ):
        body = {"tasks": [{"capability": "twice", "input": digest, **task}], "options": options}
        with pytest.raises(econode.Refused, match=said):
            buyer.ask("POST", "/v1/tasks", body=body)
    assert read_free(market, buyer) == free
    body = {"tasks": [{"capability": "twice", "input": digest, "items": 2}]}
    (task,) = buyer.ask("POST", "/v1/tasks", body=body)["tasks"]
    assert buyer.wait(f"{task}.1") == b"bb"


def test_the_metrics_count_items(market, buyer):
    def count():
        metrics = read_metrics(market.nodes[0])
        names = ("opened", "accepted", "left_out", "sampled")
        return [find(metrics, f"econode_items_{name}_total", committee="main") for name in names]

    def run(inputs, **options):
        before = count()
        (digest,) = market.nodes[0].client.put_blobs([encode_items(inputs)], False)
        tasks = [{"capability": "twice", "input": digest, "items": len(inputs)}]
        (task,) = buyer.ask("POST", "/v1/tasks", body={"tasks": tasks, "options": options})["tasks"]
        buyer.wait(f"{task}.0")
        return [now - then for now, then in zip(count(), before, strict=True)]

    assert run(make_inputs(5, crash=3)) == [5, 4, 1, 0]
    *whole, sampled = run(make_inputs(800), checks="spot")
    assert whole == [800, 800, 0]
    assert 0 < sampled < 200


@pytest.mark.full
def test_a_folder_of_small_files_is_packed(market, tmp_path):
    (tmp_path / "in").mkdir()
    inputs = make_inputs(300, bad=100, crash=200)
    for number, data in enumerate(inputs):
        (tmp_path / "in" / f"{number:03}").write_bytes(data)
    words = ("--capability", "twice", "--dir", tmp_path / "in", "--out", tmp_path / "out")
    done = command(
        "task", "submit", *words, "--json", "--home", market.nodes[0].home.path, s_max=300
    )
    assert (done.code, list(done.document)) == (1, ["tasks"]), done.out
    tasks = done.document["tasks"]
    assert [n for n, task in enumerate(tasks) if task["state"] != "settled"] == [100, 200]
    assert "no column bad" in tasks[100]["reason"]
    assert "SIGABRT" in tasks[200]["reason"]
    assert len({task["id"][:64] for task in tasks}) < 100
    saved = {int(file.name): file.read_bytes() for file in (tmp_path / "out").iterdir()}
    assert saved == {n: 2 * data for n, data in enumerate(inputs) if n not in (100, 200)}
    node, item = market.nodes[0], tasks[150]["id"][:12] + tasks[150]["id"][64:]
    with econode.connect(node.home.path) as client:
        pack, _, number = tasks[150]["id"].partition(".")
        items = client.ask("GET", f"/v1/tasks/{pack}/items")["tasks"]
        shown = client.ask("GET", f"/v1/tasks/{pack}.{number}")
        assert items[int(number)] == shown | {"why": ""}  # no list has the award's reason
    assert node.econode("task", "result", item).out == "150150"
    assert node.econode("task", "show", item, "--json").document["id"] == tasks[150]["id"]
    assert node.econode("proof", "get", "result", item, "--out", tmp_path / "proof").code == 0
    for name, code in (("150", 0), ("151", 1)):
        words = ("proof", "verify", tmp_path / "proof", "--result", tmp_path / "out" / name)
        assert node.econode(*words).code == code


def write_graph(folder, inputs):
    """Each line twice, each of those twice, and all of them twice."""
    (folder / "lines").write_bytes(b"\n".join(inputs))
    (folder / "graph.toml").write_text(f"""\
[step.first]
capability = "twice"
file = "lines"
each = "line"
most = {len(inputs)}
retries = 0
[step.second]
capability = "twice"
from = "first"
each = "output"
[step.all]
capability = "twice"
from = "second"
""")
    return folder / "graph.toml"


def list_items(shown):
    return [task for step in shown["steps"] for task in step["tasks"]]


@pytest.mark.full
def test_a_graph_packs_and_pays_each_item_once_over_a_kill(market, buyer, tmp_path):
    inputs, node = make_inputs(450), market.nodes[0]
    free, burned = read_free(market, buyer)
    graph = buyer.submit_graph(write_graph(tmp_path, inputs))
    wait_until(
        lambda: any("." in (t["id"] or "") for t in list_items(buyer.graph(graph))), "a pack"
    )
    node.kill()
    node.start()
    ended = buyer.wait_graph(graph)
    assert ended.results == {"all": 2 * b"".join(4 * each + b"\n" for each in inputs)}
    items = list_items(buyer.graph(graph))
    assert {each["tries"] for each in items} == {1}
    tasks = len({each["id"][:64] for each in items})
    assert tasks < len(items) // 2
    receipt = buyer.get_receipt(graph)
    checked = check_graph_receipt(market, json.loads(receipt))
    assert (checked.tasks, checked.paid) == (901, sum(each["paid"] for each in items))
    # Opening a task costs one fee at most. Node 0 is a member, and gets a share of all fees.
    assert free - read_free(market, buyer)[0] <= ended.paid <= checked.paid + tasks
    assert read_free(market, buyer)[1] == burned

    number, item = next((n, each) for n, each in enumerate(items) if "." in each["id"])
    assert buyer.wait(item["id"]) == 2 * inputs[number]
    proof = econode.check_proof(buyer.prove("result", item["id"]), node.home.genesis_path)
    assert (proof["item"]["input"], proof["item"]["output"]) == (item["input"], item["output"])
    pack = item["id"][:64]
    for forge, reason in (
        (lambda made, _: made.update(paid=made["paid"] + 1), "says something else"),
        (lambda made, _: made.update(output="0" * 64), "says something else"),
        (lambda made, _: made.update(item=16_000), "says something else"),
        (lambda made, _: made.pop("item"), "says something else"),
        (lambda made, _: made.update(item=made["item"] + 1), "each once"),
        (lambda _, it: it["packs"].update({pack: "B" + it["packs"][pack][1:]}), "other items"),
        (lambda _, it: it.pop("packs"), "other items"),
    ):
        forged = json.loads(receipt)
        forge(forged["tasks"]["first"][number], forged)
        with pytest.raises(InvalidBytes, match=reason):
            check_graph_receipt(market, forged)


def check_graph_receipt(market, content):
    anchor = make_anchor(read_genesis(market.nodes[0].home.genesis_path))
    return check_receipt(msgspec.convert(content, GraphReceipt), anchor, anchor.time_ms)


@pytest.mark.full
def test_an_item_that_a_graphs_pack_left_out_runs_alone_and_is_in_the_receipt(
    market, buyer, tmp_path
):
    """A worker ends on "flaky" only directly after "before", as in their pack. Two such pairs:
    the end of a pack may part one."""
    inputs = make_inputs(400)
    inputs[380:382] = inputs[387:389] = [b"before", b"flaky"]
    graph = buyer.submit_graph(write_graph(tmp_path, inputs))
    assert buyer.wait_graph(graph).results["all"].split()[:400] == [4 * each for each in inputs]
    items = list_items(buyer.graph(graph))
    seen = {
        ("." in items[n - 1]["id"], "." in items[n]["id"], items[n]["tries"]) for n in (381, 388)
    }
    assert (True, False, 1) in seen
    assert check_graph_receipt(market, json.loads(buyer.get_receipt(graph))).tasks == 801


def test_a_rejected_item_of_a_graphs_pack_has_its_own_error(buyer, tmp_path):
    graph = buyer.submit_graph(write_graph(tmp_path, make_inputs(400, bad=390)))
    wait_until(lambda: buyer.graph(graph)["state"] == "failed", "the graph's end")
    shown = buyer.graph(graph)
    before, bad = list_items(shown)[389:391]
    assert (before["state"], bad["state"], "." in bad["id"]) == ("done", "failed", True)
    assert "no column bad" in bad["reason"]
    assert shown["reason"].startswith("step first: task 391 failed")
