"""A job has one cost wherever it is shown, and its duration leaves out the queue."""

import pytest
import trio

from econode.exec.display import describe_cost
from econode.exec.formats.states import RunState
from econode.schemas.jobs import JobCommand, JobOrder, JobReport
from node.commands.status.short_status import list_jobs
from node.tasks.jobs.commands import _describe, _render_list
from node.tasks.jobs.machines import MachineUsage
from node.tasks.jobs.store import JobRecord, TrackedJob

RUN = "ab" * 16


@pytest.fixture
def job():
    record = JobRecord(b"id", 1, None, JobOrder(RUN, "job", "exec"), JobReport(RUN), 0, 0)
    record.command = JobCommand("bob", RUN, "/project")
    return TrackedJob(record, {}, trio.Lock(), runs=1)


@pytest.mark.parametrize(
    ("prices", "paid", "text"),
    [([40_000], 1, "0.04"), ([125_000], 8, "7.13"), ([100_000, 2_700_000, 200_000], 3, "3.00")],
)
def test_every_command_shows_the_same_cost(job, prices, paid, text):
    job.record.paid = paid
    job.record.machines = {str(price): MachineUsage(price=price) for price in prices}
    shown = job.describe(0)
    assert (shown.paid, _describe(shown)["paid"]) == (paid, text)
    assert describe_cost(shown) == f"{text} credits"
    assert f"{text} credits" in str(list_jobs([shown], 1, []))


def test_the_wait_in_a_queue_is_no_part_of_the_duration(job, monkeypatch):
    monkeypatch.setattr("node.machine.clock.read_clock_ms", lambda: 50_000)
    job.run_state = RunState.QUEUED
    job.record.queued_until_ms = 20_000
    assert _describe(job.describe(50_000))["duration"] == "0:00:00"
    job.run_state = RunState.RUNNING
    assert _describe(job.describe(50_000))["duration"] == "0:00:30"
    job.record.machines["bob"] = MachineUsage(run_ms=9_000, spans=[(40_000, 49_000)])
    assert _describe(job.describe(50_000))["duration"] == "0:00:10"


@pytest.mark.parametrize("is_terminal", [True, False])
def test_only_a_terminal_gets_a_shortened_name(job, monkeypatch, is_terminal):
    name = "python train.py" + " --more" * 9
    job.record.order = JobOrder(RUN, name, "exec")
    monkeypatch.setattr("sys.stdout.isatty", lambda: is_terminal)
    table = "\n".join(_render_list([job.describe(0)]))
    assert "python train.py" in table
    assert (name in table) != is_terminal
