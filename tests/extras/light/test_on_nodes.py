"""Light nodes on a real network: they join, sell, buy, prove, and come back after an absence."""

import sqlite3
from contextlib import closing

import pytest

import econode
from devnet.scripted_model import ModelScript
from devnet.scripted_model import serving as run_model
from node.problem import Problem
from node.routes import core
from tests.agents.offers.test_serve_on_nodes import Serving
from tests.models.test_on_nodes import HELLO, connect
from tests.monitoring.overview.test_on_nodes import check_sums
from tests.system.network import Network, RealNode, wait_until

WORK = """import pathlib, time
def shout(data):
    if data == b"bad":
        raise KeyError("no such word")
    while data.startswith(b"slow") and not pathlib.Path(GATE).exists():
        time.sleep(0.05)
    return data.upper()
"""
EXACT = ("--verification", "exact")
ANY_PORT = ("--listen", "/ip4/127.0.0.1/tcp/0")


def _serve(node, folder, gate, price, *options):
    folder.mkdir()
    (folder / "work.py").write_text(f"GATE = {str(gate)!r}\n{WORK}")
    options = ("--price", str(price), *options)
    serving = Serving(node, folder, "work:shout", *options)
    serving.wait_for("Ctrl-C withdraws it")
    return serving


def _wait_ready(node):
    wait_until(lambda: node.client.call(core.READY).ready, f"{node.log_path}", 90)


@pytest.fixture(scope="module")
def town(tmp_path_factory):
    """Two members check what a light worker does more cheaply, for a light buyer."""
    folder = tmp_path_factory.mktemp("light")
    town, servings = Network(folder, 4), []
    town.worker, town.buyer = RealNode(folder / "worker"), RealNode(folder / "buyer")
    town.gate = folder / "gate"
    try:
        town.start()
        founder = town.nodes[0]
        invited = founder.econode("invite", "--light", "--credits", 30_000, "--json")
        town.worker.run("join", invited.document["line"], *ANY_PORT)
        line = founder.client.make_invitation(30_000, 3_600_000).line
        town.buyer.run("join", line, "--light", *ANY_PORT)
        servings += [_serve(town.nodes[n], folder / f"m{n}", town.gate, 14, *EXACT) for n in (1, 2)]
        _wait_ready(town.worker)
        _wait_ready(town.buyer)
        assert town.worker.econode("stake", "bond", 20_000).code == 0
        wait_until(lambda: founder.client.capabilities().capabilities, "an offer")
        servings.append(_serve(town.worker, folder / "w", town.gate, 10))
        offers = lambda: town.buyer.client.capabilities().capabilities  # noqa: E731
        wait_until(lambda: offers() and len(offers()[0].agents) == 3, "three offers")
        yield town
    finally:
        for serving in servings:
            serving.__exit__()
        for node in (town.worker, town.buyer):
            node.end()
        town.end()


def _assert_calm(town):
    for node in (town.worker, town.buyer, *town.nodes):
        if node.is_running():
            status = node.client.status()
            assert (status.alarms, status.faults) == ((), 0), node.log_path
        assert "Traceback" not in node.read_log()
    assert town.nodes[0].client.stake().burned == 0


def _read_accounts(node):
    uri = f"{node.home.ledger_path.as_uri()}?mode=ro"
    with closing(sqlite3.connect(uri, uri=True)) as ledger:
        return {row[0] for row in ledger.execute("SELECT account FROM record_accounts")}


def test_a_light_buyer_maps_over_a_light_worker_and_proves_a_result(town):
    words = [b"word %d" % number for number in range(300)]
    with econode.connect(town.buyer.home.path) as node:
        first = node.run("shout", b"alone")
        done = list(node.map("shout", words, key="words"))
        again = list(node.map("shout", words[::-1], key="words"))
        assert {x.result.task for x in again} == {x.result.task for x in done}
        with pytest.raises(econode.TaskFailed, match="no such word"):
            node.run("shout", b"bad")
    assert {each.input: bytes(each.outcome) for each in done} == {x: x.upper() for x in words}
    assert town.buyer.client.task(first.task).executor == town.worker.peer_id
    proof = town.buyer.home.path.with_suffix(".proof")
    assert town.buyer.econode("proof", "get", "result", first.task, "--out", proof).code == 0
    assert town.nodes[3].econode("proof", "verify", proof).code == 0
    for light in (town.worker, town.buyer):
        assert "light" in light.client.status().roles
        true = lambda light=light: town.nodes[0].client.stake(light.peer_id).accounts  # noqa: E731
        wait_until(
            lambda light=light, true=true: light.client.stake().accounts == true(), "credits"
        )
    _assert_calm(town)


def test_a_light_node_has_its_owners_overview(town):
    invited = 30_000 - 1  # claiming it costs a fee
    bought, sold = (check_sums(node, before=invited) for node in (town.buyer, town.worker))
    assert bought["spent"] > sold["earned"] > 0
    with econode.connect(town.buyer.home.path) as node:
        found = node.owner.overview()
        assert list(node.owner.names()["chosen"]) == [town.buyer.peer_id]
    assert found["whole_since_ms"], "the invitation was paid before the node's log began"
    assert ["no such word" in each["task"]["reason"] for each in found["failures"]] == [True]


def test_a_light_node_holds_nothing_of_others_and_asks_for_it(town):
    payer, stranger = town.nodes[0], town.nodes[3]
    payer.client.transfer(stranger.peer_id, 7)
    position = payer.client.transfer(town.worker.peer_id, 1).position
    wait_until(lambda: town.worker.client.status().position >= position, "the payment")
    town.worker.client.facts(0, 1)
    assert stranger.key.public not in _read_accounts(town.worker)
    asked = town.worker.client.stake(stranger.peer_id).accounts
    assert asked == payer.client.stake(stranger.peer_id).accounts
    assert stranger.econode("data", "set", "notes", "pump", "hall 2").code == 0
    read = ("data", "get", "notes", "pump", "--peer", stranger.peer_id)
    wait_until(lambda: "hall 2" in town.worker.econode(*read).out, "the stranger's data")
    wait_until(
        lambda: payer.client.call(core.CARD, agent=town.worker.peer_id),
        "the worker's card at a member",
    )


@pytest.mark.parametrize(
    "words",
    [("ledger", "verify"), ("cell", "list"), ("auction", "list"), ("invite",), ("member", "join")],
)
def test_what_needs_the_log_is_refused_with_the_reason(town, words):
    done = town.buyer.econode(*words)
    assert done.code != 0
    assert "light node" in done.err
    assert "without --light" in done.err


@pytest.mark.parametrize("words", [("status",), ("stake", "show"), ("task", "list"), ("peers",)])
def test_everyday_commands_work(town, words):
    done = town.buyer.econode(*words)
    assert done.code == 0, done.err


def test_a_light_node_calls_another(town):
    with econode.connect(town.buyer.home.path) as node:

        def is_sold():
            assert node.call("shout", "hello") == b"HELLO"
            tabs = node.ask("GET", "/v1/tabs")["tabs"]
            return any(x["peer"] == town.worker.peer_id and x["total"] >= 10 for x in tabs)

        wait_until(is_sold, "a call at the cheapest seller")
    (tab,) = town.worker.econode("tabs", "--json").document["tabs"]
    assert (tab["role"], tab["peer"]) == ("seller", town.buyer.peer_id)
    _assert_calm(town)


def test_a_light_node_without_an_offer_sells_a_model_to_another(town, tmp_path):
    assert town.buyer.econode("stake", "bond", 10_000).code == 0
    assert town.worker.econode("peers", "--allow", town.buyer.peer_id).code == 0
    with (
        run_model(ModelScript(models=("small",))) as server,
        Serving(town.buyer, tmp_path, "--openai", server.url),
        connect(town.worker, "small") as client,
    ):
        answer = client.chat.completions.create(model="small", messages=HELLO)
    assert (answer.usage.seller, answer.usage.cost > 0) == (town.buyer.peer_id, True)


def test_a_light_node_has_private_notes_and_no_shared_space(town):
    with econode.connect(town.buyer.home.path) as node:
        note = node.memory().remember("The ferry is late")
        assert node.memory().recall("ferry")[0].id == note
        with pytest.raises(econode.Refused, match="light"):
            node.memory("lab").create()


@pytest.mark.full
def test_a_killed_buyer_finds_its_results_after_a_change_of_members(town, newcomer):
    with econode.connect(town.buyer.home.path) as node:
        tasks = [node.submit("shout", b"slow %d" % number) for number in range(3)]
    town.buyer.kill()
    town.gate.touch()
    founder = town.nodes[0].client
    wait_until(lambda: all(founder.task(x).state == "settled" for x in tasks), "three results")
    newcomer.run("join", founder.make_invitation(60_000, 3_600_000).line, "--member", *ANY_PORT)
    wait_until(lambda: town.worker.client.status().n == 5, f"{newcomer.log_path}", 90)
    town.buyer.start()
    _wait_ready(town.buyer)
    town.nodes[3].kill()
    with econode.connect(town.buyer.home.path) as node:
        assert [node.wait(task) for task in tasks] == [b"SLOW 0", b"SLOW 1", b"SLOW 2"]
        assert node.run("shout", b"again") == b"AGAIN"
    assert town.buyer.client.status().n == 5
    _assert_calm(town)


def test_a_light_home_does_not_start_as_a_full_one(town):
    assert town.buyer.stop() == 0
    done = town.buyer.econode("start", "--set", "network.light=false")
    assert done.code != 0
    assert "is the ledger of a light node" in done.err
    with pytest.raises(Problem):
        town.buyer.client.status()
