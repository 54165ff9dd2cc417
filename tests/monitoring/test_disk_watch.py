"""How long a disk lasts, and when its owner is told."""

import math

import pytest

from node.monitoring.disk import DiskWatch

GIB = 1 << 30
HOUR_MS = 3_600_000


@pytest.mark.parametrize(
    ("looks", "days"),
    [
        ([], math.inf),
        ([(0, 50 * GIB)], math.inf),
        ([(0, 50 * GIB), (HOUR_MS // 4, 40 * GIB)], math.inf),  # nobody knows yet
        ([(0, 50 * GIB), (HOUR_MS, 50 * GIB)], math.inf),
        ([(0, 50 * GIB), (HOUR_MS, 60 * GIB)], math.inf),
        ([(0, 49 * GIB), (HOUR_MS, 48 * GIB)], 2),
    ],
)
def test_what_a_disk_lost_tells_how_long_it_lasts(tmp_path, looks, days):
    watch = DiskWatch(tmp_path)
    for look in looks:
        watch.note(*look)
    assert watch.compute_left_s() == days * 86_400
    assert [f"full in {days:.1f} days" in alarm for alarm in watch.list_alarms()] == [True] * (
        days < math.inf
    )


def test_a_disk_that_is_nearly_full_is_told_however_slowly_it_fills(tmp_path):
    watch = DiskWatch(tmp_path)
    watch.note(0, GIB // 2)
    (alarm,) = watch.list_alarms()
    assert "0.5 GiB left:" in alarm
    assert "retention_hours" in alarm


def test_the_growth_of_long_ago_is_forgotten(tmp_path):
    watch = DiskWatch(tmp_path)
    watch.note(0, 90 * GIB)
    for number in range(1, 40):
        watch.note(number * HOUR_MS // 6, 30 * GIB)
    assert watch.compute_left_s() == math.inf
    assert watch.list_alarms() == []


@pytest.mark.parametrize(
    ("free_gib", "is_told"),
    [
        ([40, 34, 34, 34], False),
        ([40, 40, 37, 34, 34], False),
        ([40, 39, 38, 37], True),
        ([40] * 34 + [35, 30, 25], True),
    ],
)
def test_lasting_growth_is_told_and_one_download_is_not(tmp_path, free_gib, is_told):
    watch = DiskWatch(tmp_path)
    for number, free in enumerate(free_gib):
        watch.note(number * HOUR_MS // 6, free * GIB)
    assert bool(watch.list_alarms()) == is_told
