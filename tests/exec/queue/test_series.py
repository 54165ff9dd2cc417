"""The series of usage and of prices stay short, and keep their totals."""

import random
from itertools import pairwise

import pytest

from econode.exec.formats.queue_messages import (
    PRICE_POINTS_MAX,
    USAGE_STEPS_MAX,
    RatePoint,
    RunUsage,
)
from protocols.exec.series import PRICES_KEPT_MS, RateHistory, extend_usage, list_busy_cores


def test_usage_keeps_all_cpu_time_and_a_short_peak_as_it_coarsens():
    usage, draw = RunUsage(), random.Random(1)
    for index in range(2_000):
        passed_ms = 9_000_000 if index == 1_500 else draw.randint(500, 3_000)
        usage = extend_usage(usage, passed_ms, 3 * passed_ms, 99 if index == 7 else 1)
        assert len(usage.steps) == -(-usage.ran_ms // usage.step_ms) <= USAGE_STEPS_MAX
    assert len(usage.steps) > USAGE_STEPS_MAX / 2
    assert set(list_busy_cores(usage)) == {3}
    assert [size for _, size in usage.steps[:2]] == [99, 1]


def test_prices_keep_their_mean_and_the_present_value_for_a_day():
    history = RateHistory()
    for index in range(1_001):
        history.note(5_000 * index, 100 if index % 4 else 200, 0)
    points = history.list_points(5_000_000)
    area = sum(a.rate * (a.age_ms - b.age_ms) for a, b in pairwise(points))
    assert area / 5_000_000 == pytest.approx(125, abs=0.5)
    assert (len(points), points[-1]) == (PRICE_POINTS_MAX, RatePoint(0, 200, 0))
    history.note(2 * PRICES_KEPT_MS, 200, 0)
    assert history.list_points(2 * PRICES_KEPT_MS) == (RatePoint(PRICES_KEPT_MS, 200, 0),)
