"""Sellers that learn, and second copies, each beat the plain way."""

import pytest
from hypothesis import given
from hypothesis import strategies as st

from crdt.facts import Awarded, TaskBid, TaskTerms
from devnet.experiments.learning import FLAT, divide, hurry, sell
from protocols.forecast.learner import SPEED_MAX, Learner

ME, TERMS = bytes(32), TaskTerms(run_us=10**6, mechanism="first_price")
ALONE = Awarded(ME, 1, ME, 500, 500, 0, 10**6, ME, (TaskBid(ME, 500, 1),))


@pytest.mark.parametrize("way", ["vickrey", "first_price"])
def test_a_learner_earns_more_and_three_raise_prices_little(way):
    flat = max(sell([x, FLAT, FLAT], 150, mechanism=way).gain for x in (99, 110))
    assert sell([None, FLAT, FLAT], 150, mechanism=way).gain > flat
    three = sell([None] * 3, 300, mechanism=way)
    assert three.price < 1.1 * three.cost


@pytest.mark.full
def test_machines_divide_the_work():
    assert divide(600) < 1.1 < divide(600, FLAT)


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
