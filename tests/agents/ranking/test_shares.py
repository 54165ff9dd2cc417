"""The history of the sellers' shares keeps every result, in a bounded number of periods."""

import random
from collections import Counter

import pytest

from protocols.agents.ranking.shares import PERIODS_MAX, WorkShares


@pytest.mark.parametrize("count", [1, PERIODS_MAX, PERIODS_MAX + 1, 1_000])
def test_merged_periods_keep_each_result_in_its_time(count):
    source = random.Random(count)
    deliveries = [(source.choice([b"a", b"b"]), source.randint(1, 9)) for _ in range(count)]
    shares = WorkShares()
    for now_ms, (seller, items) in enumerate(deliveries):
        shares.note(seller, items, now_ms)

    starts = [period.began_ms for period in shares.periods]
    assert min(count, PERIODS_MAX // 2) <= len(starts) <= PERIODS_MAX
    assert starts == list(range(0, count, starts[1] if count > 1 else 1))
    for period, end in zip(shares.periods, [*starts[1:], count], strict=True):
        within = deliveries[period.began_ms : end]
        assert period.results == Counter(x for x, items in within for _ in range(items))
