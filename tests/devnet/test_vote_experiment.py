"""What the page on the economy says of cheating in votes."""

import pytest

from devnet.experiments import market_votes
from devnet.experiments.votes import CASES, average, run

TRIALS = 12


def measure(others, weights, kind="one agreed lie", right=0.8):
    case = next(each for each in CASES if (each.kind, each.others) == (kind, others))
    return average([run(case, weights, seed, right) for seed in range(TRIALS)])


@pytest.mark.parametrize("weights", ["equal", "skill"])
def test_a_coalition_below_a_third_gains_nothing(weights):
    for right in (0.7, 0.8):
        found = measure(4, weights, right=right)
        assert found.paid == 0 < found.honest
        assert found.right > 0.8


def test_a_coalition_of_half_takes_all():
    assert measure(8, "skill").paid > 0.9


@pytest.mark.parametrize("kind", ["always the most common answer", "any answer"])
def test_answers_without_work_are_not_paid(kind):
    found = measure(1, "skill", kind)
    assert found.paid < 0.02
    assert found.honest > 0.6


def test_few_cheats_gain_less_than_honest_agents_in_the_market(capsys):
    assert market_votes.main(["--seeds", "6"]) == 0
    assert capsys.readouterr().out.count(market_votes.FEW) > 1
