"""The overview adds up to the account's credits, and names reach peers and commands."""

import pytest

import econode
from node.tasks.jobs.routes import LIST
from tests.system.network import wait_until


def check_sums(node, before=0):
    """The account's credits equal its opening balance, `before`, plus the overview's flows.
    Returns the sums of the flows."""
    with econode.connect(node.home.path) as client:

        def read():
            found = client.owner.overview()
            kinds = ("earned", "received", "spent", "sent", "fined", "fees_spent")
            sums = {kind: sum(each[kind] for each in found["periods"]) for kind in kinds}
            net = sums["earned"] + sums["received"] - sums["spent"] - sums["sent"] - sums["fined"]
            return before + net == found["free"] + found["bonded"] + found["held"] and sums

        return wait_until(read, "the sums of the overview")


def test_credits_are_sorted_by_their_cause_and_counted_again_after_a_restart(own_network):
    buyer, other, *_ = own_network.nodes
    before = check_sums(buyer)
    with econode.connect(buyer.home.path) as node:
        assert node.owner.overview()["lasts_ms"] is None or before["spent"]
        list(node.map("word-count", ["a b"] * 60, name="sums"))
        node.transfer(other.peer_id, 777)
        wait_until(lambda: buyer.client.call(LIST, state="done").jobs, "the job's end")
        assert buyer.client.call(LIST, state="cancelled").jobs == ()
        paid = wait_until(lambda: not (x := node.jobs.list()["jobs"][0])["held"] and x["paid"], "")
        sums, found = check_sums(buyer), node.owner.overview()
    assert (sums["spent"] - before["spent"], sums["sent"], sums["fined"]) == (paid + 1, 777, 0)
    assert 0 < sums["fees_spent"] - before["fees_spent"] < paid
    cost = sums["spent"] - sums["earned"]
    assert found["lasts_ms"] == pytest.approx(86_400_000 * found["free"] / cost, rel=0.05)
    assert [each["name"] for each in found["selling"]] == ["summary", "word-count"]
    own_network.wait_equal()
    sellers = [check_sums(each) for each in own_network.nodes[1:]]
    assert sum(each["earned"] for each in sellers) >= 0.9 * paid
    assert sellers[0]["received"] - before["received"] == 777
    assert buyer.stop() == 0
    buyer.start()
    own_network.wait_linked()
    assert check_sums(buyer)["sent"] == 777


def test_a_nickname_serves_in_commands_and_a_published_name_does_not(own_network):
    me, ann, *_ = own_network.nodes
    assert ann.econode("name", "set", "ann-laptop").code == 0
    wait_until(lambda: "ann-laptop" in me.econode("name", "list").out, "the published name")
    assert ann.peer_id in me.econode("stake", "show", "~ann-laptop").out
    assert "calls itself" in me.econode("actor", "allow", "ann-laptop").err
    assert "calls itself" in me.econode("stake", "transfer", "ann-laptop", 5).err
    assert "`econode name list" in me.econode("stake", "transfer", "ann", 5).err
    with econode.connect(me.home.path) as node:
        node.owner.set_name(ann.peer_id, "ann")
        assert node.owner.names() == {
            "chosen": {ann.peer_id: "ann"},
            "heard": {ann.peer_id: "ann-laptop"},
        }
    assert ann.peer_id in me.econode("stake", "transfer", "ann", 5, "--json").out
    assert ann.econode("cell", "set", "pump", "hall 2").code == 0
    wait_until(lambda: "hall 2" in me.econode("cell", "get", "@ann/pump").out, "her cell")
    assert any(line.startswith("ann ") for line in me.econode("peers").out.splitlines())
    assert me.econode("cell", "set", "names/ann", me.peer_id).code == 0
    assert "different accounts" in me.econode("actor", "call", "counter@ann", "add").err
    assert ann.econode("name", "remove", "ann-laptop").code == 0
    wait_until(lambda: "ann-laptop" not in me.econode("name", "list").out, "the name's end")


@pytest.mark.parametrize(("work", "checks"), [("word-count", "full:"), ("summary", "none ")])
def test_a_proof_names_the_checks_of_its_result(own_network, tmp_path, work, checks):
    me, path = own_network.nodes[2], tmp_path / "proof.json"
    with econode.connect(me.home.path) as node:
        task = node.run(work, "a b c").task
    wait_until(lambda: not me.econode("proof", "get", "result", task, "--out", path).code, "proof")
    lines = me.econode("proof", "verify", path).out.splitlines()
    assert [x.split(maxsplit=1)[1][:5] for x in lines if x.startswith("checks")] == [checks]
