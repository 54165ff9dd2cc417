"""Polls, rules by vote and allowances on real nodes, of which those outside are light."""

from contextlib import ExitStack, contextmanager

import pytest

import econode
from identity.keys import PrivateKey, compute_peer_id
from tests.system.lossy import read_facts
from tests.system.network import wait_until
from tests.system.page_steps import catch_up, do
from tests.system.town import Town


@contextmanager
def run_town(folder, outside):
    town = Town(folder, 4, outside)
    town.configure(town.nodes[2], {("rules", "consent"): {"operation_fee": [1, 5]}})
    for node in town.outside:
        town.configure(node, {("network", "light"): True})
    with ExitStack() as stack:
        stack.callback(town.end)
        for node in (*town.nodes, *town.outside):
            node.start()
            wait_until(lambda node=node: node.client.status(), "its API")
            node.python = stack.enter_context(econode.connect(node.home.path))
        for node in (*town.nodes, *town.outside):
            wait_until(lambda node=node: node.count_connected() >= 3, "links")
        yield town


@pytest.fixture(scope="module")
def town(tmp_path_factory):
    with run_town(tmp_path_factory.mktemp("decisions"), 1) as town:
        yield town


def wait_counted(node, poll):
    wait_until(lambda: node.python.polls.get(poll)["ballot"]["position"], "a counted ballot", 120)


@pytest.mark.full
def test_a_result_verifies_offline_and_cannot_be_altered(town, tmp_path):
    (light,), first = town.outside, town.nodes[0]
    (names := tmp_path / "voters.txt").write_text(
        f"{light.peer_id}  # Ann\r\n{first.peer_id}", "utf-16"
    )
    poll = do(light, "poll", "open", "Tea?\x1b[2J", "--voters", names, "--threshold", "2/3")["id"]
    catch_up(town, town.nodes[1])
    assert "may not vote" in town.nodes[1].econode("poll", "vote", poll, "yes").err
    for node in (light, first):
        shown = node.econode("poll", "vote", poll[:6], "YES").out
        assert ("yes, counted at position" in shown, "\x1b" in shown) == (True, False)
    assert "decided: yes" in shown
    wait_until(lambda: light.python.polls.list()[0]["winner"] == "yes", "the result")
    do(light, "proof", "get", "poll", poll, "--out", tmp_path / "proof")
    proof, genesis = (tmp_path / "proof").read_bytes(), first.home.genesis_path
    assert list(econode.check_proof(proof, genesis)["facts"][0]["tally"]) == [2, 0]
    said = first.econode("proof", "verify", tmp_path / "proof").out
    assert ("2 for yes" in said, "decided: yes" in said) == (True, True)
    with pytest.raises(ValueError, match="does not match"):
        econode.check_proof(proof.replace(b"[2,0]", b"[0,2]"), genesis)


@pytest.mark.full
def test_the_opener_withdraws_a_poll_before_its_first_ballot(town):
    (light,), first = town.outside, town.nodes[0]
    voters = [light.peer_id, first.peer_id]

    def read_locked():
        accounts = first.python.ask("GET", "/v1/stake")["accounts"]
        return next(x["locked"] for x in accounts if x["peer_id"] == first.peer_id)

    before, poll = read_locked(), first.python.polls.open("Tae?", voters=voters)["id"]
    assert read_locked() == before + 1_032
    catch_up(town, town.nodes[1])
    assert "only the account that opened" in town.nodes[1].econode("poll", "withdraw", poll).err
    assert "withdrawn by its opener" in first.econode("poll", "withdraw", poll[:8]).out
    assert (first.python.polls.withdraw(poll)["withdrawn"], read_locked()) == (True, before)
    poll = light.python.polls.open("Tea?", voters=voters)["id"]
    light.python.polls.vote(poll, "yes")
    with pytest.raises(econode.Refused, match="can no longer be withdrawn"):
        light.python.polls.withdraw(poll)
    first.python.polls.vote(poll, "yes")
    wait_until(lambda: light.python.polls.get(poll)["state"] == "ended", "the end")


@pytest.mark.full
def test_a_representative_carries_the_ballot_of_a_voter_that_has_gone(town):
    (light,), first = town.outside, town.nodes[0]
    others = [compute_peer_id(PrivateKey.generate().public) for _ in range(2_600)]
    for start in range(0, len(others), 256):
        first.python.pay_all(dict.fromkeys(others[start : start + 256], 1))
    poll = first.python.polls.open("Well?", voters=[light.peer_id, *others], seconds=120)
    wait_until(lambda: [x for x in light.python.polls.list() if x["state"] == "open"], "the poll")
    light.python.polls.vote(poll["id"], "no")
    with pytest.raises(econode.Refused, match="final"):
        light.python.polls.vote(poll["id"], "yes")
    assert light.stop() == 0
    wait_until(lambda: first.python.polls.get(poll["id"])["tally"] == [0, 1], "the count")
    light.start()
    wait_counted(light, poll["id"])


@pytest.mark.full
def test_two_members_and_a_standing_consent_change_the_fee_for_all(town):
    (light,), (first, second, *_) = town.outside, town.nodes
    assert "from 1 to 20" in first.econode("rules", "propose", "operation_fee=500").err
    proposal = do(first, "rules", "propose", "operation_fee=3")["id"]
    wait_until(
        lambda: [x for x in second.python.rules.get()["proposals"] if len(x["members"]) == 2], "two"
    )
    assert do(second, "rules", "consent", proposal[:12])["in_force"]
    free = light.client.status().own.free
    do(light, "allowance", "set", first.peer_id, 500)
    assert free - light.client.status().own.free == 2 * 3 + 256 + 500
    rules = light.python.rules.get()
    assert {x["name"]: x["value"] for x in rules["parameters"]}["operation_fee"] == 3
    assert "500 every" in light.econode("allowance", "list").out
    assert do(first, "ledger", "verify")["valid"]


@pytest.mark.full
def test_a_change_of_an_allowance_keeps_the_terms_that_it_omits(town):
    payer, to = town.nodes[3], town.nodes[1].peer_id

    def read():
        (terms,) = (x["terms"] for x in payer.python.rules.get()["allowances"] if x["payer"])
        return terms["amount"], terms["every_ms"] // 86_400_000, terms["keep"], terms["share_ppm"]

    do(payer, "allowance", "set", to, 20, "--every", "30d", "--keep", 5_000, "--share", "20%")
    do(payer, "allowance", "set", to, 21)
    assert read() == (21, 30, 5_000, 200_000)
    payer.python.rules.allow(to, 22, share=0.5)
    assert read() == (22, 30, 5_000, 500_000)
    payer.python.ask("PUT", "/v1/allowances", body={"to": to, "amount": 23, "keep": 7})
    assert read() == (23, 30, 7, 500_000)
    do(payer, "allowance", "set", to, 24, "--keep", 0, "--share", "100%")
    assert read() == (24, 30, 0, 1_000_000)
    proposed = do(payer, "allowance", "set", to, 25, "--treasury")["change"]["allowances"]
    assert [(x["every_ms"], x["keep"]) for x in proposed] == [(86_400_000, 0)]
    payer.python.rules.allow(to, 0)
    payer.python.rules.allow(to, 26)
    assert read() == (26, 1, 1_000, 1_000_000)


@pytest.mark.full
@pytest.mark.timeout(900)
def test_fifty_nodes_vote_while_a_member_is_silent(tmp_path):
    with run_town(tmp_path, 47) as town:
        town.nodes[3].kill()
        voters = [*town.nodes[:3], *town.outside]
        poll = voters[0].python.polls.open(
            "Well?", voters=[x.peer_id for x in voters], seconds=300
        )["id"]
        for number, node in enumerate(voters):
            wait_until(node.python.polls.list, "the poll")
            node.python.polls.vote(poll, "no" if number < 20 else "yes")
        for node in voters:
            wait_counted(node, poll)
        assert voters[0].python.polls.get(poll)["tally"] == [30, 20]
        assert sum(fact["kind"] == "ballots_counted" for fact in read_facts(voters[0], 1)) < 25
