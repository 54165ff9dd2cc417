"""Unspent cover returns, and a seller gets what was signed, once."""

import trio

from crdt.facts.tabs import TabClaimed, TabClosed
from node.calls.claims import CLAIM_SECONDS, Claims
from protocols.calls.rates import MICRO, round_up
from protocols.calls.tabs import PURPOSE, TabTerms, read_cover
from protocols.ledger.operations.cells import Prepay
from protocols.ledger.operations.tabs import ClaimTab, CloseTab, FundTab
from protocols.ledger.tabs import rules
from protocols.ledger.tabs.rules import GRACE_MS, TERM_MS
from tests.calls.test_cheats import play
from tests.calls.test_worlds import repeatable  # noqa: F401
from tests.calls.world import PRICE, pass_time
from tests.ledger.rules.test_decisions import Town


def sign(town, credits, signer="alice"):
    pair = (town.key("alice"), town.key("m1"))
    terms = TabTerms(
        town.committee.network, town.committee.id, *pair, read_cover(town.books, *pair).tab
    )
    return terms.tab, terms.sign(town.keys[signer], 1, credits * MICRO)


def test_a_total_pays_once_and_only_in_its_tab():
    town = Town()
    alice, m1 = town.key("alice"), town.key("m1")
    for seller in (m1, town.key("m2")):
        assert not town.do("alice", FundTab(seller, 100))
    number, total = sign(town, 30)
    assert town.do("m1", ClaimTab(alice, sign(town, 30, "m1")[1])) == "bad_total"
    assert town.do("m2", ClaimTab(alice, total)) == "bad_total"
    assert town.do("m3", ClaimTab(alice, total)) == "unknown_tab"
    assert not town.do("m1", ClaimTab(alice, total))
    assert town.do("m1", ClaimTab(alice, total)) == "nothing_to_claim"
    assert town.do("m1", CloseTab(alice, number, None)) == "tab_running"
    facts = town.act(("m1", CloseTab(alice, number, sign(town, 5_000)[1])), wait_ms=TERM_MS)
    assert [x.amount for x in facts if isinstance(x, TabClaimed)] == [70]
    assert not town.do("alice", FundTab(m1, 100))
    assert town.do("m1", ClaimTab(alice, total)) == "bad_total"


def test_funding_begins_the_term_again_and_tabs_end_in_their_order(monkeypatch):
    monkeypatch.setattr(rules, "ACCOUNT_TABS_MAX", 2)
    town = Town()
    reasons = [town.do("alice", FundTab(town.key(x), 10)) for x in ("alice", "m1", "m2", "m3")]
    assert reasons == ["unknown_account", None, None, "too_many_tabs"]
    town.act(wait_ms=TERM_MS)
    assert not town.do("alice", FundTab(town.key("m1"), 5))
    for returned in (10, 15):
        facts = town.act(wait_ms=GRACE_MS)
        assert [x.returned for x in facts if isinstance(x, TabClosed)] == [returned]
    assert town.chain.state.next_deadline_ms() is None


def test_strangers_tabs_do_not_keep_an_account_from_buying(monkeypatch):
    monkeypatch.setattr(rules, "ACCOUNT_TABS_MAX", 1)
    town = Town()
    assert not town.do("bob", FundTab(town.key("alice"), 1))
    assert not town.do("alice", FundTab(town.key("m1"), 1))


def read_free(sim):
    return sim.world.state.stake.get(sim.world.keys["alice"], "free")


def test_a_seller_that_vanishes_keeps_only_what_it_claimed(tmp_path):
    async def story(sim, call):
        before = read_free(sim)
        await call()
        await call()
        await pass_time(1)
        await sim.nodes["m1"].services[Claims].leave()
        sim.kill("m1")
        for wait_ms in (TERM_MS, GRACE_MS):
            sim.skipped_ms += wait_ms
            await pass_time(1)
        assert before - read_free(sim) == round_up(2 * PRICE) + 1

    play(tmp_path, story)


def test_a_call_outlasts_the_term_and_the_next_opens_a_tab(tmp_path):
    async def story(sim, call):
        async def run_slowly(work):
            sim.skipped_ms += TERM_MS
            await pass_time(5)
            await run(work)

        run, sim.model.run = sim.model.run, run_slowly
        await call()
        sim.model.run = run
        await pass_time(2)
        assert (sim.outcome.claimed, sim.read_cover()) == (round_up(PRICE), 0)
        await call()
        await pass_time(0.1)
        sim.skipped_ms += TERM_MS
        sim.break_links()
        with trio.fail_after(5):
            await call()  # the log shows no lapse yet, so the same tab pays
        await pass_time(2)
        assert (sim.outcome.claimed, sim.read_cover()) == (round_up(PRICE) + round_up(2 * PRICE), 0)

    play(tmp_path, story)


def test_prepaid_cover_counts_and_claims_outlast_lost_files(tmp_path):
    async def story(sim, call):
        await (await sim._submit("alice", Prepay(sim.world.keys["m1"], PURPOSE, 60))).wait()
        for _ in range(20):
            await call()
        await pass_time(CLAIM_SECONDS + 2)
        assert sim.outcome.claimed == round_up(20 * PRICE) - 60
        await sim.restart("alice", "m1", forgets=True)
        await call()
        assert sim.read_tab("alice")[0] == 21 * PRICE

    play(tmp_path, story)
