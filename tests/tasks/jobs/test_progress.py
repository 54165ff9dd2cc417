"""A job has no estimate of its time left while its Executor is silent."""

import pytest
import trio

from econode.schemas.jobs import JobOrder, JobReport
from node.tasks.jobs.store import JobRecord, TrackedJob


@pytest.mark.parametrize(
    ("kind", "now_ms", "left_ms", "waits"),
    [
        ("executor", 12_000, 48_000, ""),
        ("executor", 30_000, None, "its program does not report: it may have been killed"),
        ("map", 30_000, 120_000, ""),  # it reports only when a task ends
    ],
)
def test_a_silent_executor_has_no_time_left(kind, now_ms, left_ms, waits):
    order, report = JobOrder("ab" * 16, "job", kind, total=10), JobReport("ab" * 16, done=2)
    record = JobRecord(b"id", 1, None, order, report, 0, 10_000)
    shown = TrackedJob(record, {}, trio.Lock(), heard_ms=10_000).describe(now_ms)
    assert (shown.state, shown.left_ms, shown.waits) == ("running", left_ms, waits)
