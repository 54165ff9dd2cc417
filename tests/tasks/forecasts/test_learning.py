"""Sellers that learn, and second copies, against the same market without them."""

import random
from statistics import mean

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdt.facts import Awarded, TaskBid, TaskTerms
from devnet.experiments.learning import FLAT, SEEDS, divide, hurry, sell
from protocols.tasks.forecast.learner import SPEED_MAX, Learner

EQUAL, SLOW = [(1, 1, 1)], [(2, 1, 1)]
ME, TERMS = bytes(32), TaskTerms(run_us=10**6, mechanism="first_price")
ALONE = Awarded(ME, 1, ME, 500, 500, 0, 10**6, ME, (TaskBid(ME, 500, 1),))


@pytest.mark.full
def test_a_slow_seller_loses_less_by_learning():
    """One seed is not enough: the gain by learning varies severalfold between seeds."""

    def measure_gain(pricing):
        return mean(sell([pricing, None, None], 300, SLOW, seed=seed).gain for seed in SEEDS)

    learnt = measure_gain(None)
    fixed = measure_gain("rate")
    assert fixed < 0
    assert learnt > fixed + 0.1


@pytest.mark.full
def test_a_learner_gains_by_its_markup_where_winners_get_their_bid():
    learnt, fixed = (
        sell([own, FLAT, FLAT], 150, EQUAL, "first_price").gain for own in (None, "rate")
    )
    assert learnt > fixed + 0.1


@pytest.mark.full
@pytest.mark.parametrize("way", ["vickrey", "first_price"])
def test_three_learners_raise_prices_little(way):
    three = sell([None] * 3, 300, EQUAL, way)
    assert three.price < 1.1 * three.cost


@pytest.mark.full
def test_machines_divide_the_work_better_by_learning():
    assert divide(600) < 1.1 < divide(600, "rate")


def count_new_prices(learner, ratios, start_ms=1):
    """Run a task for each ratio of own to stated time; each award pays for a new price."""
    count = 0
    for now_ms, ratio in enumerate(ratios, start_ms):
        learner.note_run(TERMS, round(ratio * TERMS.run_us))
        learner.note_award(TERMS, ALONE)
        count += learner.revise(1, now_ms, now_ms)
    return count


def test_scatter_alone_buys_few_new_prices_and_a_real_change_is_followed(monkeypatch):
    learner, rng = Learner(ME, rate := 10**5), random.Random(0)
    scatter = [rng.uniform(0.5, 1.5) for _ in range(1_000)]
    with monkeypatch.context() as patch:
        patch.setattr("protocols.tasks.forecast.learner.ERRORS_MIN", 0)
        eager = count_new_prices(Learner(ME, rate), scatter)
    assert count_new_prices(learner, scatter) < eager / 2
    count_new_prices(learner, [2 * each for each in scatter[:100]], start_ms=2_000)
    assert 1.6 * rate < learner.posted < 2.4 * rate


@pytest.mark.full
def test_stalled_tasks_end_sooner_for_little_more():
    (slow_s, usual), (quick_s, credits) = (hurry(600, has_copies=x) for x in (False, True))
    assert quick_s <= 0.6 * slow_s
    assert credits <= 1.06 * usual


@given(st.integers(100, 10**12), st.lists(st.integers(1, 10**12), max_size=40))
def test_a_price_stays_near_the_rate_and_rises_once_under_an_open_task(rate, runs_us):
    learner = Learner(ME, rate)
    for now_ms, run_us in enumerate(runs_us, 2):
        learner.note_run(TERMS, run_us)
        learner.note_award(TERMS, ALONE)
        learner.revise(1, now_ms, oldest_ms=1)
        assert 0.94 * rate / SPEED_MAX <= learner.posted <= 1.21 * rate
        assert learner.choose_markup() == 1


def test_tiny_tasks_do_not_set_the_price_of_long_ones():
    for ratio in (0.1, 1_000):
        learner = Learner(ME, 10**7)
        learner.note_run(TaskTerms(run_us=10**7), 10**7)
        for _ in range(100):  # each costs its buyer one credit
            learner.note_run(TaskTerms(run_us=100), round(100 * ratio))
        assert 0.98 < learner.speed < 1.02


def test_short_runs_count_once_they_are_the_usual_work():
    learner = Learner(ME, 10**7)
    for run_us, stated_us in [(10**7, 10**7)] * 30 + [(2 * 10**6, 10**6)] * 200:
        learner.note_run(TaskTerms(run_us=stated_us), run_us)
    assert learner.speed > 1.9


def test_an_open_task_does_not_keep_a_price_below_the_rate():
    learner, minutes = Learner(ME, rate := 10**7), iter(range(1, 10**4))
    for run_us, count in ((1, 100), (SPEED_MAX * 10**6, 24 * 60)):
        for _ in range(count):
            learner.note_run(TERMS, int(run_us))
            learner.note_award(TERMS, ALONE)
            learner.revise(1, 60_000 * next(minutes), oldest_ms=1)
    assert rate / 1.05 <= learner.posted <= 1.05 * rate
