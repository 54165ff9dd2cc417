"""Credits after years: few events, large steps of agreed time, every batch judged."""

import json

import pytest
from typer.testing import CliRunner

from devnet.sim.cli import app
from devnet.sim.market.cheats.fees import ATTACKS, try_attack
from devnet.sim.market.years import BUDGET, CREDITS, YearVillage, live

POOR = 500
"""Free credits of each member: fees take them within two hundred tasks, if they stay away."""


def test_credits_go_round_for_years():
    village = YearVillage(1, credits_each=POOR)
    years = list(live(village, years=4, tasks=100))
    for year in years:
        assert year.free + year.treasury + year.burned == 4 * POOR
        assert year.treasury < 40
        assert year.poorest > BUDGET
        assert 1 <= year.price <= BUDGET
        assert year.settled > 90


def test_by_the_first_rules_they_run_out():
    years = list(live(YearVillage(1, 1, credits_each=POOR), years=3, tasks=100))
    assert years[-1].settled == 0
    assert years[-1].treasury > 3 * POOR


@pytest.mark.parametrize("name", ATTACKS)
def test_nobody_earns_by_fees(name):
    assert try_attack(name, 30).gain <= 0


def test_the_command_prints_one_document():
    done = CliRunner().invoke(app, ["years", "--years", "2", "--tasks", "5", "--json"])
    assert done.exit_code == 0, done.output
    told = json.loads(done.stdout)
    assert [year["year"] for year in told["years"]] == [1, 2]
    assert len(told["attacks"]) == len(ATTACKS)


@pytest.mark.full
@pytest.mark.timeout(3_600)
@pytest.mark.parametrize("failures_ppm", [20_000, 300_000])
def test_a_default_network_levels_off(failures_ppm):
    """Ten years of a thousand tasks, also where a third of all runs fails and burns deposits: a
    quarter of what can be spent lies burned, and what burned since the last share. From version 5
    on a failure burns nothing."""
    village = YearVillage(2, 4, failures_ppm=failures_ppm)
    for year in live(village, years=10, tasks=1_000):
        assert year.burned <= CREDITS * 11 // 10
        assert year.free + year.burned + year.treasury == 4 * CREDITS
        assert year.treasury < 40
        assert year.settled > 600
