"""An outage of the committee changes nobody's fate, under the draft of version 8."""

import pytest
import trio

from devnet.vectors.operation_steps import ALL_STORIES
from devnet.vectors.village import BATCH_MS, RUNNING, Village, list_tags
from node.work.patience import move_on_when_due
from protocols.economy import chain, outages

DAY_MS = 86_400_000
BY_CALENDAR = {"price_posted", "allowance_paid", "cell_ended", "treasury_shared"}


@pytest.fixture(autouse=True)
def _draft(monkeypatch):
    monkeypatch.setattr(chain, "SUPPORTED", 8)


def tell(story, monkeypatch, outage_ms):
    """The kinds of a story's facts, with an outage before each of its batches."""
    run = Village.run

    def run_with_pulses(village, operations, wait_ms=BATCH_MS):
        books = village.chain.state.books
        facts = ()
        if outage_ms and (pulse_ms := outages.find_pulse_ms(books)):
            facts += run(village, [], pulse_ms - village.time_ms + outage_ms)
        end_ms = village.time_ms + wait_ms
        while (pulse_ms := outages.find_pulse_ms(books) or end_ms) + 5_000 < end_ms:
            facts += run(village, [], pulse_ms - village.time_ms)
        return facts + run(village, operations, end_ms - village.time_ms)

    with monkeypatch.context() as patch, Village.under_version(8):
        patch.setattr(Village, "run", run_with_pulses)
        patch.setattr(outages, "RECONNECTING_MS_MAX", 0)  # stories wait for exact times
        patch.setattr(outages, "PULSE_MS_MAX", 30 * DAY_MS)
        tags = list_tags(fact for _, facts in story().steps for fact in facts)
    return [tag for tag in tags if tag not in BY_CALENDAR]


@pytest.mark.parametrize("name", ALL_STORIES)
def test_a_story_goes_the_same_way_with_outages(monkeypatch, name):
    assert tell(ALL_STORIES[name], monkeypatch, 60_000) == tell(ALL_STORIES[name], monkeypatch, 0)


def begin_run(version):
    village = Village(version)
    village.offer()
    village.open_task()
    village.play(dict.fromkeys(village.members, RUNNING), until="awarded")
    (task,) = village.chain.state.books.tasks.values()
    return village, task


@pytest.mark.parametrize(("version", "is_late"), [(7, True), (8, False)])
def test_a_seller_has_time_to_reconnect_after_a_reboot(version, is_late):
    village, task = begin_run(version)
    village.act(wait_ms=25_000)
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
    village = Village(8)
    village.offer()
    assert village.chain.get_next_deadline_ms() is None


async def test_a_run_lasts_until_its_postponed_deadline(autojump_clock):
    due_s = 10
    async with move_on_when_due(lambda: due_s - trio.current_time(), may_move=True):
        await trio.sleep(5)
        due_s = 100
        await trio.sleep_forever()
    assert trio.current_time() == 99
