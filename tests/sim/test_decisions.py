"""Polls, rules by vote and allowances in the simulated market."""

import pytest

from crdt.facts import Settled
from crdt.facts.amendments import RulesAmended
from devnet.sim.market.decisions import CHEATS, run_poll, run_pure_buyer
from devnet.sim.market.parties.workloads import RulesSetting
from devnet.sim.market.trial import make_plan
from devnet.sim.market.world import MarketWorld
from protocols.ledger.books import Books
from protocols.ledger.task_model import Task


@pytest.mark.full
def test_ten_thousand_ballots_count_with_a_third_of_the_representatives_silent():
    verdict = run_poll(0, 10_000, "silent")
    assert (verdict.counted, verdict.is_right) == (10_000, True)
    assert verdict.operations <= 100


@pytest.mark.parametrize("cheat", CHEATS)
def test_no_representative_changes_a_result_or_gains(cheat):
    verdict = run_poll(1, 200, cheat)
    assert verdict.is_right
    assert verdict.cheats_gain <= 0


@pytest.mark.full
def test_an_allowance_keeps_a_pure_buyer_going():
    assert run_pure_buyer(has_allowance=False) == 400
    assert run_pure_buyer(has_allowance=True) >= 0.95 * 1_400


def test_receipts_without_the_files_earn_nothing(monkeypatch):
    plan = make_plan(6, "withheld_delivery", setting=RulesSetting(is_plain=True))
    world = MarketWorld(plan).run()
    ends = [
        x for x in world.log if isinstance(x, Settled) and (x.task, x.round) in world.kept_files
    ]
    assert ends
    assert not any(move.source_bucket == "escrow" for x in ends for move in x.moves)
    assert not world.referee.violations
    monkeypatch.setattr(Task, "delivers_files", False)
    assert "has its files" in str(MarketWorld(plan).run(to_the_end=False).referee.violations)


@pytest.mark.full
def test_the_market_balances_only_since_tasks_keep_their_rates(monkeypatch):
    plans = [plan for seed in range(40) if (plan := make_plan(seed, None)).amendments][:4]
    worlds = [MarketWorld(plan).run() for plan in plans]
    assert [world.referee.violations for world in worlds] == [[]] * 4
    assert sum(isinstance(fact, RulesAmended) for world in worlds for fact in world.log) >= 8
    monkeypatch.setattr(Books, "get_parameters", lambda books, _: books.parameters)
    assert any(MarketWorld(plan).run(to_the_end=False).referee.violations for plan in plans)
