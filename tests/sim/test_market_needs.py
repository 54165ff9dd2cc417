"""The simulated market with machines that differ, needs, buyers and a shared file."""

import pytest
from msgspec.structs import replace

from crdt.facts import TaskEnded, TaskOpened
from devnet.sim.defects.patch import applied, make
from devnet.sim.market.parties.needs import add_needs
from devnet.sim.market.parties.workloads import RulesSetting
from devnet.sim.market.trial import make_plan
from devnet.sim.market.world import MarketWorld
from tests.sim.test_market import list_facts


def run(seed):
    plan = make_plan(seed, "refuser", setting=RulesSetting(is_plain=True))
    return MarketWorld(add_needs(replace(plan, cheats=()))).run()


@pytest.mark.parametrize("seed", [1, 2, 3])
def test_the_referee_agrees_with_every_draw_and_tasks_with_needs_are_done(seed):
    world = run(seed)
    assert world.referee.violations == []
    needy = {fact.task for fact in list_facts(world, TaskOpened) if fact.terms.needs}
    assert {x.outcome for x in list_facts(world, TaskEnded) if x.task in needy} == {"settled"}


def test_the_referee_finds_awards_beyond_a_machine():
    edit = (
        "protocols.ledger.task_rules.in_use:has_free",
        "available = subtract(available, other.amounts)",
        "pass",
    )
    with applied(make("resources_uncounted", "", edit)):
        assert any("without room" in each for each in run(5).referee.violations)


def test_the_referee_finds_verifiers_that_lack_the_needs():
    edit = ("protocols.ledger.eligibility:select_able", "and resources.meets(needs)", "")
    with applied(make("unfit_verifiers", "", edit)):
        found = (each for seed in range(1, 9) for each in run(seed).referee.violations)
        assert any("may not be drawn" in each for each in found)
