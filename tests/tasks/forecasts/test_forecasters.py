"""Forecasts beat the plain way, and strangers cannot make a buyer pay more."""

import math
import random

from crdt.facts import Awarded, TaskEnded, TaskOpened, TaskTerms, WorkCommitted
from devnet.experiments.forecasts import score_demand, score_durations
from protocols.tasks.forecast.history import BUYER_SAMPLES_MAX, INTERVAL_MS, TaskStatistics
from protocols.tasks.forecast.net import Net

ME, SELLER, STRANGER, WORK = (bytes([n]) * 32 for n in range(4))


def test_the_percentile_holds_and_uses_the_size():
    rng = random.Random(0)
    sizes = [rng.choice([100, 5_000, 80_000]) for _ in range(2_000)]
    held, loss = score_durations((x, x * rng.lognormvariate(0, 0.4)) for x in sizes)
    assert 0.88 <= held <= 0.92
    assert loss < 0.5


def test_noise_is_averaged_and_a_daily_cycle_is_followed():
    rng = random.Random(0)
    assert score_demand([rng.uniform(50, 150) for _ in range(600)], 300)[0] < 0.85
    cycle = [100 + 80 * math.sin(n * math.tau / 24) + rng.random() for n in range(600)]
    assert score_demand(cycle, 3_600)[0] < 0.3


def test_the_net_learns_a_curve():
    net, rng = Net(1, 0.5), random.Random(0)
    for x in (rng.uniform(-2, 2) for _ in range(8_000)):
        net.learn([x], abs(x))
    assert all(abs(net.predict([x]) - abs(x)) < 0.3 for x in (-1.5, 0, 1.5))


def run(history, requester, ms, claimed_us=None, at_ms=1, outcome="settled"):
    where = {"task": bytes(32), "round": 1}
    given = {"input": WORK, "input_bytes": 10, "budget": 1, "deadline_ms": 0, "terms": TaskTerms()}
    opened = TaskOpened(
        bytes(32), requester=requester, capability=WORK, verification="exact", **given
    )
    history.apply([opened, Awarded(bytes(32), 1, SELLER, 1, 1, 0, 1, WORK, ())], at_ms)
    sealed = WorkCommitted(**where, party=SELLER, commitment=WORK, run_us=claimed_us or 1_000 * ms)
    history.apply([sealed, TaskEnded(bytes(32), outcome=outcome, output=None)], at_ms + ms)


def test_a_stranger_writes_only_its_share_and_nothing_that_is_paid_by():
    history = TaskStatistics(ME)
    for _ in range(500):
        run(history, STRANGER, 9_000)
    known = history.stats[WORK]
    assert (len(known.choose_stats().failed), known.own.find_run_us(10)) == (BUYER_SAMPLES_MAX, 0)
    for _ in range(20):
        run(history, ME, 50, claimed_us=10**9)
    assert (known.choose_stats().p90.forecast(10), known.own.find_run_us(10)) == (2_050, 2_050_000)
    assert [known.own.find_run_us(x) > 0 for x in (None, 20, 10_000)] == [True, True, False]


def test_quick_failures_are_a_risk_and_shorten_no_time():
    history = TaskStatistics(ME)
    for ms, outcome in [(50, "settled")] * 20 + [(1, "failed")] * 60:
        run(history, ME, ms, outcome=outcome)
    track = history.stats[WORK].own
    assert (sum(track.failed), track.median.forecast(10)) == (60, 50)


def test_demand_follows_the_tasks_and_falls_without_them():
    history = TaskStatistics(ME)
    for number in range(30):
        run(history, STRANGER, 5, at_ms=1 + number // 3 * INTERVAL_MS)
    assert round(history.stats[WORK].demand.forecast) == 3
    history.pass_time(30 * INTERVAL_MS)
    assert history.stats[WORK].demand.forecast < 0.1
