"""Honest work survives evolution where lies are fined, or remembered."""

from types import SimpleNamespace

import pytest

from crdt.facts import Move, SpotChecked, TaskTerms
from devnet.experiments.direct_evolution import DirectSetting, evolve_direct
from devnet.experiments.evolution import SETTINGS, evolve
from devnet.experiments.selection import HONEST, LIAR, MEMBERS, TASKS
from devnet.sim.market.crowd import CAPABILITY, HonestMarket
from node.tasks.forecasts.outvoted import FILE_NAME, OutvotedSellers
from protocols.tasks.shunning import SHUN_MS

MIXES = ("one refuser", "four refusers", "three liars", "all kinds")
SAMPLED = TaskTerms(tolerance=0, checks="spot_within_tolerance")


@pytest.mark.parametrize(
    ("mix", "generations"),
    [("all kinds", 8), *(pytest.param(x, 100, marks=pytest.mark.full) for x in MIXES)],
)
def test_honest_work_survives(mix, generations):
    course = evolve(SETTINGS[mix], generations)
    assert course.shares[-1][HONEST] >= MEMBERS - 1
    assert sum(course.right) >= 0.95 * generations * TASKS
    assert sum(course.gained) >= 0.9 * len(course.gained)


@pytest.mark.full
def test_under_version_4_refusers_spread_until_nothing_finishes():
    assert evolve(SETTINGS["version 4, one refuser"], 8).finished[-1] == 0


@pytest.mark.full
def test_without_fines_lies_spread_unless_the_buyer_remembers():
    plain, wary = (evolve(SETTINGS[x], 12).right[-1] for x in ("no fines", "no fines, memory"))
    assert plain < TASKS / 2 < wary


def test_checks_by_record_keep_direct_results_right_where_a_flat_rate_does_not():
    flat, wary = (evolve_direct(DirectSetting(LIAR, has_policy=x)) for x in (False, True))
    assert sum(flat.right) < 0.1 * 100 * TASKS
    assert sum(wary.right) > 0.99 * 100 * TASKS


def test_a_node_avoids_its_own_outvoted_sellers_after_a_restart_while_others_are_left(tmp_path):
    def note(payer, *sellers):
        moves = (Move(payer, "escrow", sellers[0], "free", 1),)
        fact = SpotChecked(bytes(32), 1, SAMPLED.checks, (), 1, (0,), sellers, moves=moves)
        OutvotedSellers(node).record_spot_check(fact, crowd.state.time_ms)

    def list_avoided(terms=SAMPLED):
        return OutvotedSellers(node).exclude_from_terms(place, CAPABILITY.id, terms).avoid or ()

    crowd = HonestMarket()
    node = SimpleNamespace(
        home=SimpleNamespace(path=tmp_path), key=SimpleNamespace(public=crowd.buyer)
    )
    place, (first, second, *others) = SimpleNamespace(chain=crowd), crowd.members
    note(first, second)
    note(crowd.buyer, first)
    assert (list_avoided(), list_avoided(TaskTerms())) == ((first,), ())
    note(crowd.buyer, second, *others)
    assert len(list_avoided()) == 2
    crowd.run([], wait_ms=SHUN_MS)
    assert list_avoided() == ()
    (tmp_path / FILE_NAME).write_text("{")
    assert "delete it" in OutvotedSellers(node).list_warnings()[0]
