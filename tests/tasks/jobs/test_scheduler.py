"""How a job is cut into packs, also when the node refuses or does not answer."""

from types import SimpleNamespace
from unittest.mock import AsyncMock

import pytest
from hypothesis import given
from hypothesis import strategies as st

from econode.errors import Refused
from econode.tasks.feeder import Feeder
from econode.tasks.scheduler import (
    AHEAD,
    GROWTH,
    JobLoad,
    PackingAdvice,
    SchedulingOptions,
    TaskAllowance,
    TaskScheduler,
    choose_capacity,
)
from tests.client.responses import OPENED

TASK = "ab" * 32


class Node:
    """Advises packs of `items`, stores everything, and refuses packs as `refusal`."""

    def __init__(self, refusal="", items=4_000):
        self.refusal, self.items, self.asked = refusal, items, []

    async def ask_json(self, method, path, params=None, body=None, content=None, key=None):
        if path == "/v1/packs/size":
            return {"items": self.items, "slots": 24, "measuring": False, "run_us": 0}
        if method == "PUT":
            return {"digest": "d", "blobs": [{"digest": "d"}] * len((body or {}).get("blobs", ()))}
        self.asked.append([task.get("items", 1) for task in body["tasks"]])
        if self.refusal and max(self.asked[-1]) > 1:
            raise Refused(409, self.refusal, "no", "", "")
        return {"position": 1, "tasks": [TASK] * len(body["tasks"]), **OPENED}


def feed(node, inputs):
    return Feeder(node, "work", inputs, bytes, {}, sealed=False, key=None)


async def test_a_pack_that_is_too_much_is_opened_in_parts_and_each_input_once():
    feeder, opened = feed(Node("limit-reached"), [b"x"] * 600), []
    while feeder.has_more:
        opened += await feeder.advance(TaskAllowance(2, 600))
    assert sorted(item.number for parcel in opened for item in parcel.inputs) == list(range(600))


@pytest.mark.parametrize(("slots", "polls"), [(8, False), (16, True)])
async def test_a_job_polls_for_run_times_only_if_all_its_tasks_can_begin(slots, polls, monkeypatch):
    monkeypatch.setattr("econode.tasks.feeder.time", SimpleNamespace(monotonic=lambda: 0))
    feeder = feed(node := Node(), [b"x"] * 600)
    feeder.join(None, TaskScheduler(SchedulingOptions()))
    await feeder.advance(await feeder.find_capacity())
    advice = {"items": 100, "slots": slots, "run_us": 5}
    node.ask_json = AsyncMock(side_effect=[advice | {"measuring": x} for x in (True, False)])
    node.sleep = AsyncMock()
    assert await feeder.find_capacity() is None
    assert node.sleep.called == polls


@pytest.mark.parametrize("returns", [True, False])
async def test_a_batch_that_has_begun_waits_for_verifiers_that_withdrew(returns, monkeypatch):
    now_s, node = [1_000], Node()
    monkeypatch.setattr("econode.tasks.feeder.time", SimpleNamespace(monotonic=lambda: now_s[0]))
    feeder = feed(node, [b"x"] * 600)
    await feeder.advance(TaskAllowance(1, 300))
    node.refusal = "too-few-verifiers"
    for now_s[0] in range(1_000, 1_120):
        assert await feeder.advance(TaskAllowance(1, 300)) is None
    assert node.asked == [[300]] * 25
    node.refusal, now_s[0] = ("" if returns else node.refusal), 1_120
    opened = await feeder.advance(TaskAllowance(1, 300))
    assert [len(parcel.inputs) for parcel in opened] == ([300] if returns else [])


async def test_a_pack_that_may_be_open_is_not_submitted_again():
    node = Node("outcome-unknown")
    with pytest.raises(Refused):
        await feed(node, [b"x"] * 200).advance(TaskAllowance(1, 200))
    assert node.asked == [[200]]


async def test_a_node_of_an_older_release_is_named_as_the_cause():
    class Older(Node):
        async def ask_json(self, method, path, *params, **request):
            response = await super().ask_json(method, path, *params, **request)
            return {key: value for key, value in response.items() if key != "reserved"}

    with pytest.raises(Refused, match="upgrade the node and restart it"):
        await feed(Older(), [b"x"]).advance(TaskAllowance(1))


async def test_a_large_input_gets_a_task_of_its_own():
    node = Node()
    await feed(node, [b"x"] * 5 + [bytes(5 << 20)] + [b"x"] * 5).advance(TaskAllowance(8, 100))
    assert node.asked == [[5, 1, 5]]


@pytest.mark.parametrize("ended", [0, 100, 1_000])
def test_a_program_that_stops_early_has_ordered_a_bounded_multiple_of_what_it_read(ended):
    room = choose_capacity(
        SchedulingOptions(is_lazy=True), JobLoad(ended=ended), PackingAdvice(4_000, 24)
    )
    most = max(AHEAD, GROWTH * ended)
    assert most / 2 < room.tasks * room.items <= most


@pytest.mark.parametrize(
    ("pace", "load", "advice", "room"),
    [
        (SchedulingOptions(), JobLoad(2), None, TaskAllowance(14)),
        (SchedulingOptions(), JobLoad(2, awaits_run_times=True), PackingAdvice(1, 6, True), None),
        (SchedulingOptions(), JobLoad(2), PackingAdvice(1, 6, True), TaskAllowance(14)),
        (SchedulingOptions(), JobLoad(2), PackingAdvice(1, 300), TaskAllowance(598)),
        (SchedulingOptions(), JobLoad(2), PackingAdvice(50, 6, run_us=9), TaskAllowance(4, 50, 9)),
        (
            SchedulingOptions(),
            JobLoad(2, affordable=20),
            PackingAdvice(50, 6),
            TaskAllowance(4, 20),
        ),
        (
            SchedulingOptions(is_lazy=True),
            JobLoad(1, ended=60),
            PackingAdvice(999, 48, run_us=20),
            TaskAllowance(3, 320, 20),
        ),
        (
            SchedulingOptions(is_lazy=True),
            JobLoad(2, ended=60),
            PackingAdvice(999, 48, run_us=10**5),
            TaskAllowance(16, 60, 10**5),
        ),
        (
            SchedulingOptions(initial_tasks=4, tasks_per_slot=1.5),
            JobLoad(2),
            PackingAdvice(1, 6),
            TaskAllowance(7),
        ),
    ],
)
def test_the_room_beside_open_tasks(pace, load, advice, room):
    assert choose_capacity(pace, load, advice) == room


@given(
    st.builds(
        SchedulingOptions,
        st.booleans(),
        st.integers(1, 128),
        st.just(2),
        st.none() | st.integers(1, 999),
        st.booleans(),
        st.sampled_from([None, 1, 1.5]),
    ),
    st.lists(st.builds(PackingAdvice, st.integers(1, 999), st.integers(0, 99), st.booleans())),
)
def test_a_job_never_stalls_and_keeps_its_bound_whatever_the_node_advises(pace, advices):
    scheduler, running = TaskScheduler(pace), []
    for now_s, advice in enumerate(advices):
        if scheduler.wants_advice():
            scheduler.note_advice(advice, now_s)
        if (room := scheduler.find_capacity(now_s)) is None:
            scheduler.note_ended(TASK, running.pop(0), 0)
        for _ in range(room.tasks if room else 0):
            scheduler.note_opened(TASK, room.items, 0, "", 1)
            running.append(room.items)
        assert pace.ahead is None or sum(running) <= pace.ahead


@pytest.mark.parametrize(
    ("on_trust", "run_us", "expected"),
    [(6, 200, (6, 1)), (24, 200, (3, 8)), (600, 200, (3, 200)), (96, 1_000_000, (96, 1))],
)
def test_short_inputs_on_trust_share_few_packs_and_long_ones_fill_all_slots(
    on_trust, run_us, expected
):
    pace, advice = SchedulingOptions(is_lazy=True), PackingAdvice(1_000, 48, False, run_us)
    capacity = choose_capacity(pace, JobLoad(items_on_trust=on_trust), advice)
    assert (capacity.tasks, capacity.items) == expected
    assert choose_capacity(pace, JobLoad(3, on_trust, items_on_trust=on_trust), advice) is None
