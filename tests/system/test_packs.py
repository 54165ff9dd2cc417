"""Many short inputs share tasks, and each keeps its own result, error, price and proof."""

import json

import pytest

import econode
from econode.pack_format import encode_items
from node.home.config import Capability
from tests.system.conftest import count_offers
from tests.system.network import Network, wait_until
from tests.system.network import econode as command

WORK = """\
import os
def twice(data):
    if data.startswith(b"bad"):
        raise KeyError(f"no column {data.decode()}")
    if data.startswith(b"crash"):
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
        offered = [Capability(name="twice", **TWICE)]
        offered.append(Capability(name="unchecked", verification="accepted", **TWICE))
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


def test_accept_judges_each_item_and_only_refused_ones_go_unpaid(market, buyer):
    seen, burned = [], read_free(market, buyer)[1]

    def accept(result):
        seen.append(result)
        return result != b"250250"

    inputs = make_inputs(400, bad=350)
    outcomes = {done.input: done.outcome for done in buyer.map("unchecked", inputs, accept=accept)}
    assert sorted(seen) == sorted(2 * each for each in inputs if each != b"bad")
    assert isinstance(outcomes.pop(b"bad"), econode.InputRejected)
    refused = outcomes.pop(b"250")
    assert "not accepted" in refused.detail
    assert all(result == 2 * given for given, result in outcomes.items())
    items = buyer.task(refused.task[:64])["items"]
    assert 10 <= read_free(market, buyer)[1] - burned <= 11 + items  # and the pack's bonus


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
    assert node.econode("task", "result", item).out == b"150150"
    assert node.econode("task", "show", item, "--json").document["id"] == tasks[150]["id"]
    assert node.econode("proof", "get", "result", item, "--out", tmp_path / "proof").code == 0
    for name, code in (("150", 0), ("151", 1)):
        words = ("proof", "verify", tmp_path / "proof", "--result", tmp_path / "out" / name)
        assert node.econode(*words).code == code
