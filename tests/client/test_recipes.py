"""Compare-and-swap, counters, locks, elections, jobs and barriers while the committee's leader is
replaced. ECONODE_RECIPE_CASES sets how many cases each property gets."""

import itertools
import os
from collections import Counter
from contextlib import aclosing, contextmanager, suppress
from types import SimpleNamespace
from unittest.mock import patch

import pytest
import trio
import trio.testing
from hypothesis import HealthCheck, example, given, settings
from hypothesis import strategies as st

import econode
from tests.client.committee import Members

LEASE_S = 3
SECONDS = st.sampled_from([0, 0.1, 0.3, 1, 2, 5])
PROGRAMS = st.lists(st.tuples(st.integers(0, 3), SECONDS, SECONDS), min_size=2, max_size=5)
"""Each one's node, when it begins, and how long it works."""
CHANGES = st.lists(st.tuples(SECONDS, st.booleans(), SECONDS), min_size=1, max_size=3)
"""After how long the leader is cut off, and the arguments of `Members.depose`."""
CASES = int(os.environ.get("ECONODE_RECIPE_CASES", "4"))


def in_all_cases(test):
    test = example([(0, 0, 5), (1, 1, 5), (2, 2, 5)], [(0, True, 5)])(test)  # a late answer
    test = example([(0, 0, 20), (1, 1, 5), (2, 1, 0)], [(1, False, 5)])(test)  # a holder cut off
    chosen = settings(max_examples=CASES, deadline=None, suppress_health_check=list(HealthCheck))
    return pytest.mark.timeout(120 + CASES * 2)(chosen(given(PROGRAMS, CHANGES)(test)))


def simulate(story):
    async def main():
        members = Members()
        with trio.fail_after(240):
            async with trio.open_nursery() as nursery:
                nursery.start_soon(members.run)
                await story(members)
                nursery.cancel_scope.cancel()

    clock = SimpleNamespace(monotonic=trio.current_time)
    with (
        patch("econode.client.lease.time", clock),
        patch("econode.client.cell.time", clock),
        patch("trio._core._run._ALLOW_DETERMINISTIC_SCHEDULING", True),
    ):
        trio._core._run._r.seed(0)  # the order of tasks, so that a case can be repeated
        trio.run(main, clock=trio.testing.MockClock(autojump_threshold=0))


def play(program, programs, changes):
    """All programs run in rounds, until the last change of the leader is over."""

    async def start(members, round_, number, start_s, work_s):
        await members.pause(start_s)
        await program(members.connect(number), lambda: members.pause(work_s), round_)

    async def disturb(members):
        for after_s, is_deaf, seconds in changes:
            await members.pause(after_s)
            await members.depose(is_deaf, seconds)

    async def story(members):
        async with trio.open_nursery() as disturbing:
            disturbing.start_soon(disturb, members)
            for round_ in itertools.takewhile(lambda _: disturbing.child_tasks, itertools.count()):
                async with trio.open_nursery() as nursery:
                    for each in programs:
                        nursery.start_soon(start, members, round_, *each)
                await members.pause(1)
        assert members.view >= len(changes)

    simulate(story)


class Room:
    """For one at a time, each with a higher fence."""

    def __init__(self):
        self.fence, self.is_taken = 0, False

    @contextmanager
    def enter(self, lease):
        assert not self.is_taken
        assert lease.is_held
        assert lease.fence > self.fence
        self.fence, self.is_taken = lease.fence, True
        try:
            yield
        finally:
            self.is_taken = False


@pytest.mark.full
@in_all_cases
def test_of_all_who_expect_a_revision_one_writes(programs, changes):
    tried, won, values = set(), [], itertools.count()

    async def program(node, work, _):
        found = (await node.get_cell("x"))["revision"]
        tried.add(found)
        await work()
        with suppress(econode.Refused):
            won.append((found, await node.set_cell("x", str(next(values)), expected=found)))

    play(program, programs, changes)
    assert sorted(found for found, _ in won) == sorted(tried)
    assert all(a[1] == b[0] for a, b in itertools.pairwise(sorted(won)))


@pytest.mark.full
@in_all_cases
def test_a_counter_gives_each_number_once(programs, changes):
    made = []

    async def program(node, *_):
        made.append(await node.count("x"))

    play(program, programs, changes)
    by_fence = sorted({each.fence: each.value for each in made}.items())
    assert [value for _, value in by_fence] == list(range(1, len(made) + 1))


@in_all_cases
def test_a_lock_has_one_holder(programs, changes):
    room = Room()

    async def program(node, work, _):
        with suppress(econode.LeaseLost):
            async with node.lock("x", seconds=LEASE_S) as lease:
                with room.enter(lease):
                    await work()

    play(program, programs, changes)
    assert room.fence


@pytest.mark.full
@in_all_cases
def test_all_see_the_same_leader_under_a_fence(programs, changes):
    room, leaders, names = Room(), {}, itertools.count()

    async def follow(node):
        fence = 0
        async with aclosing(node.watch_leader("x")) as news:
            async for leader in news:
                if leader:
                    assert leader.fence > fence
                    fence = leader.fence
                    assert leaders.setdefault(fence, leader.value) == leader.value

    async def program(node, work, _):
        name = str(next(names))
        async with trio.open_nursery() as nursery:
            nursery.start_soon(follow, node)
            with suppress(econode.LeaseLost):
                async with node.elect("x", name, seconds=LEASE_S) as lease:
                    with room.enter(lease):
                        assert leaders.setdefault(lease.fence, name) == name
                        assert (await node.leader("x")).fence == lease.fence
                        await work()
            nursery.cancel_scope.cancel()

    play(program, programs, changes)
    assert room.fence


@pytest.mark.full
@in_all_cases
def test_a_job_is_finished_once_and_never_begun_after_that(programs, changes):
    rooms, begun, finished, skipped = {}, Counter(), [], set()

    async def program(node, work, round_):
        while True:
            with suppress(econode.LeaseLost, InterruptedError):
                async with node.once(f"job-{round_}", seconds=LEASE_S) as job:
                    if job is None:
                        skipped.add(round_)
                        return
                    assert round_ not in {*finished, *skipped}
                    begun[round_] += 1
                    with rooms.setdefault(round_, Room()).enter(job):
                        await work()
                    if begun[round_] == 1:
                        raise InterruptedError
                finished.append(round_)

    play(program, programs, changes)
    assert finished == sorted(skipped)
    assert min(begun.values()) > 1


@in_all_cases
def test_nobody_passes_a_barrier_before_all_have_come(programs, changes):
    come, fences = Counter(), {}

    async def program(node, work, round_):
        for lap in ((round_, 0), (round_, 1)):
            come[lap] += 1
            fence = await node.barrier("x", len(programs))
            assert come[lap] == len(programs)
            assert fences.setdefault(lap, fence) == fence
            await work()

    play(program, programs, changes)
    assert all(a < b for a, b in itertools.pairwise(fences.values()))


@pytest.mark.full
@in_all_cases
def test_who_gives_up_at_a_barrier_is_not_counted(programs, changes):
    passed, errors = Counter(), set()

    async def program(node, *_):
        try:
            passed.update([await node.barrier("x", 2, wait=1)])
        except econode.Error as error:
            errors.add(error.type)

    play(program, programs, changes)
    assert set(passed.values()) <= {2}
    assert errors <= {"timeout"}


def test_a_barrier_that_is_left_misused_or_deleted():
    async def fail(node, told, parties=2, **options):
        with pytest.raises(econode.Error, match=told):
            await node.barrier("x", parties, **options)

    async def story(members):
        node = members.connect(1)
        await fail(node, "2 to 256", 257)
        with trio.move_on_after(1):
            await node.barrier("x", 2)
        await fail(node, "only 1 of 2", wait=0)
        async with trio.open_nursery() as nursery:
            for _ in range(2):
                nursery.start_soon(lambda: fail(node, "deleted", party="the same"))
            await members.pause(2)
            await fail(node, "expect 2 parties, but this call gave 3", 3)
            await node.delete_cell("x")

    simulate(story)


@pytest.mark.parametrize("value", ["", "1.5", "[" * 4000, '{"waiting":1}'], ids=len)
def test_a_cell_of_another_use_is_left_alone(value):
    async def story(members):
        node = members.connect(1)
        await node.set_cell("x", value)
        blocks = (node.lock("x").__aenter__(), node.once("x").__aenter__())
        for use in (node.count("x"), node.barrier("x", 2), node.leader("x"), *blocks):
            with pytest.raises(econode.Error, match="use another name"):
                await use
        assert (await node.get_cell("x"))["text"] == value

    simulate(story)
