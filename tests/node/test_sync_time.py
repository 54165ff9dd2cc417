"""Which disks a node waits for without a thread."""

import pytest

from node.machine import sync_time


@pytest.mark.parametrize(
    ("taken_ms", "is_quick"),
    [
        ([], False),
        ([1] * 9, True),
        ([1, 20] * 9, True),
        ([1] + [8] * 9, False),
        ([1] * 9 + [500] + [1] * 9, False),
        ([500] + [1] * sync_time.SYNCS_KEPT, True),
    ],
)
def test_slow_and_stalling_disks_get_a_thread(monkeypatch, taken_ms, is_quick):
    monkeypatch.setattr(sync_time.time, "perf_counter", lambda: 0.0)
    syncs = sync_time.SyncTime()
    for ms in taken_ms:
        syncs.note(-ms / 1_000)
    assert syncs.is_quick() == is_quick
