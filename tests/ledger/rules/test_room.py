"""How many agreements an agent holds at once: by its workers and its bond."""

from dataclasses import replace

import pytest

from crdt import facts
from protocols.agents.workload import CapabilityLoad
from tests.ledger.rules.spot_town import SpotTown
from tests.ledger.rules.town import RIGHT, Town
from tests.ledger.rules.world import BOND, CAPABILITY


class Plant(Town):
    """Agents with this load, of which m1 is the cheapest. While `is_held` no run ends."""

    def __init__(self, load, **more):
        self.load, self.is_held = load, True
        super().__init__(**more)
        self.ask("m1", 5)

    def act(self, name):
        done = {} if self.is_held else dict.fromkeys(self.state.books.tasks, RIGHT)
        findings = replace(self.find(name, "right"), loads={CAPABILITY: self.load})
        return self.planners[name].plan_operations(self.state, done, findings=findings)

    def fill(self, count, **terms):
        """The agreements of m1 once no more are awarded."""
        self.submit(count, **terms)
        for _ in range(30):
            self.step()
        return self.state.get_agent(self.keys["m1"]).active


@pytest.mark.parametrize(
    ("bond_min", "held"), [(BOND, 8), (BOND // 2 + 1, 8), (BOND // 3, 24), (1, 60), (0, 8)]
)
def test_each_least_bond_gives_room_for_as_many_agreements(bond_min, held):
    assert Plant(CapabilityLoad(64), bond_min=bond_min).fill(60) == held


def test_version_4_gives_a_large_bond_no_more_room():
    assert Plant(CapabilityLoad(64), semantics=4).fill(60) == 8


@pytest.mark.parametrize(("workers", "held"), [(2, 16), (12, 24)])
def test_quick_runs_let_no_small_machine_hoard_slow_ones(workers, held):
    assert Plant(CapabilityLoad(workers, (1,))).fill(60) == held


def test_a_bond_answers_for_no_more_sampled_tasks_than_it_was_measured_for():
    town = Plant(CapabilityLoad(64))
    assert town.fill(10) == 10
    assert town.fill(60, audit_ppm=500_000) == 10 + 8
    town.is_held = False
    town.until()
    assert town.outcomes() == ["settled"] * 70
    assert len(town.of(facts.BiddingOpened)) < 2 * 70


def test_spot_checked_tasks_wait_for_a_bond_that_covers_them_without_using_rounds():
    town = SpotTown(awards_active_max=32)
    town.buy(items=1, count=60)
    town.until()
    assert town.outcomes() == ["settled"] * 60
    assert len(town.of(facts.BiddingOpened)) < 1.25 * 60
