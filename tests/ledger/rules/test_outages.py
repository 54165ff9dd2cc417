"""An outage of the committee changes nobody's fate."""

import pytest
import trio

from devnet.vectors.generators.operation_steps import ALL_STORIES
from devnet.vectors.scenarios.village import BATCH_MS, RUNNING, VectorVillage, list_tags
from node.agents import runs
from node.agents.work.patience import move_on_when_due
from protocols.ledger import outages
from protocols.membership.uptime import UptimeRecord

DAY_MS = 86_400_000
BY_CALENDAR = {"price_posted", "allowance_paid", "cell_ended", "deadlines_postponed"}


def tell(story, monkeypatch, outage_ms):
    """The kinds of a story's facts, with an outage before each of its batches."""
    run = VectorVillage.run

    def run_after_outage(village, operations, wait_ms=BATCH_MS):
        if outage_ms and (pulse_ms := outages.find_pulse_ms(village.chain.state.books)):
            assert "deadlines_postponed" in list_tags(village.execute([], pulse_ms + outage_ms))
        return run(village, operations, wait_ms)

    with monkeypatch.context() as patch, VectorVillage.under_version(8):
        patch.setattr(VectorVillage, "run", run_after_outage)
        patch.setattr(outages, "RECONNECTING_MS_MAX", 0)  # stories wait for exact times
        patch.setattr(outages, "PULSE_MS_MAX", DAY_MS)
        tags = list_tags(fact for _, facts in story().steps for fact in facts)
    return [tag for tag in tags if tag not in BY_CALENDAR]


@pytest.mark.parametrize("name", [name for name in ALL_STORIES if name != "wrong-year"])
def test_a_story_goes_the_same_way_with_outages(monkeypatch, name):
    assert tell(ALL_STORIES[name], monkeypatch, 60_000) == tell(ALL_STORIES[name], monkeypatch, 0)


def begin_run(version):
    village = VectorVillage(version)
    village.offer()
    village.open_task()
    village.play(dict.fromkeys(village.members, RUNNING), until="awarded")
    (task,) = village.chain.state.books.tasks.values()
    return village, task


@pytest.mark.parametrize(("version", "is_late"), [(7, True), (8, False)])
def test_a_seller_has_time_to_reconnect_after_a_reboot(version, is_late):
    village, task = begin_run(version)
    village.execute([], village.time_ms + 25_000)
    for _ in range(7):
        village.act(wait_ms=4_000)
    assert (task.overdue or task.stage != "lease") == is_late


def test_pulses_that_are_a_little_late_stretch_nothing():
    village, task = begin_run(8)
    deadline_ms = task.deadline_ms
    while task.stage == "lease":
        due_ms = village.chain.get_next_deadline_ms()
        village.act(wait_ms=due_ms - village.time_ms + outages.LATENESS_MS_MAX)
    assert task.deadline_ms == deadline_ms


def test_an_idle_committee_owes_no_pulse():
    village = VectorVillage(8)
    village.offer()
    assert village.chain.get_next_deadline_ms() is None


async def test_no_other_task_runs_between_a_runs_end_and_the_keeping_of_its_outcome(monkeypatch):
    village, task = begin_run(8)
    duty = next(x for x in village.chain.state.duties(task.executor) if x.kind == "work")
    events = []

    async def repeat(*_):
        events.append("ended")

    monkeypatch.setattr(runs, "repeat", repeat)
    async with trio.open_nursery() as nursery:
        started = runs.ActiveRuns(village, print, nursery.cancel_scope.cancel, 1)
        started.start(nursery, duty, None, lambda *_: events.append("kept"))
        while True:
            assert events != ["ended"]
            await trio.lowlevel.checkpoint()
    assert events == ["ended", "kept"]


async def test_a_run_lasts_until_its_postponed_deadline(autojump_clock):
    due_s = 10
    async with move_on_when_due(lambda: due_s - trio.current_time(), may_move=True):
        await trio.sleep(5)
        due_s = 100
        await trio.sleep_forever()
    assert trio.current_time() == 99


def test_days_without_a_quorum_make_no_member_silent():
    attendance = UptimeRecord({b"absent": 0})

    def list_silent(now_ms):
        for each_ms in (now_ms - 3_600_000, now_ms):
            attendance.record_connected(each_ms, [b"absent"], (), ())
        return attendance.list_silent(now_ms)

    for day in range(1, 10):
        attendance.note_outage(day * DAY_MS)
    assert list_silent(10 * DAY_MS) == list_silent(11 * DAY_MS) == []
    assert list_silent(12 * DAY_MS) == [b"absent"]
