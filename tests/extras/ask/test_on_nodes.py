"""`ask` on real nodes: by the command, from a program, and with a token."""

import pytest

import econode
from node.home.config import CapabilityConfig
from tests.system.conftest import count_offers
from tests.system.holder import Holder
from tests.system.lossy import unstored_responses
from tests.system.network import Network, wait_until
from tests.system.test_programs import run
from tests.system.town import form


@pytest.fixture
def node(own_network):
    yield own_network.nodes[0]
    own_network.nodes[0].home.ask_path.unlink(missing_ok=True)


def connect(holder):
    return econode.connect(url=holder.options["base_url"], token=holder.secret)


def test_the_example_and_what_is_remembered_of_it(node):
    count, why = run(node, "just_ask")
    assert count == "6"
    assert why.startswith("exact in main by rule")
    with econode.connect(node.home.path) as client:
        plan = client.plan_ask("word-count")
    assert plan["expected"] <= plan["most"] <= 100
    assert "went well" in plan["why"]


def test_the_command_follows_the_owners_rules(node):
    node.home.ask_path.write_text('rules = [{name="mine", mode="exact", auction="first_price"}]')
    done = node.econode("ask", "word-count", "one two three", "--sealed")
    assert (done.code, done.out) == (0, "3"), done.err
    assert 'by rule "mine"' in done.err
    assert "(first_price)" in done.err
    with econode.connect(node.home.path) as client, pytest.raises(econode.Refused, match="no rule"):
        client.ask_for("summary", "one")


def test_it_is_paid_once_and_within_a_tokens_limit(node):
    poor, rich = Holder(node, "ask-poor", limit=5), Holder(node, "ask-rich", "trade", 500, None)
    with connect(poor) as client, pytest.raises(econode.Refused, match="has 5 left"):
        client.ask_for("word-count", "a b")
    assert poor.read() == (0, 0)
    with connect(rich) as client:
        first, again = (client.ask_for("word-count", "a b", key="asked-once") for _ in "12")
    assert (first, first.task) == (b"2", again.task)
    wait_until(lambda: rich.read()[1] == 0, "what was not spent given back")
    assert first.price < rich.read()[0] <= 100


def test_a_reader_may_only_plan(node):
    reader = Holder(node, "ask-reader", "read")
    with connect(reader) as client:
        assert client.plan_ask("summary")["rule"] == "unchecked"
    assert reader.ask("POST", "/v1/ask", json={}).status_code == 403


def test_a_repetition_after_a_crash_is_not_paid_in_another_committee(node, own_network):
    """The first attempt pays in main, which has no credits left at the second."""
    other = own_network.nodes[1]
    holder = Holder(node, "ask-crashed")
    order = {"capability": "summary", "input": node.client.put_blob(b"a b").digest}
    request = {"json": order, "headers": {"Idempotency-Key": "cut-off"}}
    with unstored_responses(node):
        assert holder.ask("POST", "/v1/ask", **request).is_success
    form(own_network.nodes, "side", 2_000, 5_000)
    wait_until(lambda: node.client.at("side").auctions.plan_tasks("summary", 1).asks, "an offer")
    (account,) = node.client.stake(node.peer_id).accounts
    node.client.transfer(other.peer_id, account.free - 1)
    again = holder.ask("POST", "/v1/ask", **request).json()
    other.client.transfer(node.peer_id, account.free - 1)
    assert not node.client.at("side").tasks().tasks
    assert again["type"] == "urn:econode:problem:outcome-unknown"


@pytest.mark.full
def test_a_second_attempt_takes_another_mode(tmp_path):
    """Each agent gives other bytes, so only a vote comes to a result."""
    network = Network(tmp_path, 4)
    for number, each in enumerate(network.nodes):
        command = {"kind": "command", "target": ("echo", str(number))}
        votes = {"version": "2", "verification": "votes", "answers": "number"}
        offered = [
            CapabilityConfig(name=name, **command, **how) for name in "ab" for how in ({}, votes)
        ]
        network.configure(each, {}, offered)
    try:
        network.start()
        wait_until(lambda: count_offers(network) == 16, "all capabilities offered")
        node = network.nodes[0]
        done = node.econode("ask", "a", "x", "--deadline", "5m")
        assert (done.code, done.out) == (0, "2"), done.err
        assert "retrying, votes in main" in done.err
        with econode.connect(node.home.path) as client:
            result, again = (client.ask_for("b", "x", seconds=300, key="once") for _ in "12")
        assert (result, result.task) == (b"2", again.task)
        assert "at most 34 credits; not exact: 1 of the last 1 ended badly" in result.why
    finally:
        network.end()
