"""How fast things may go on."""

import itertools

import pytest
import trio

from node.network.links.rate import RateLimit, SharedTimeBudget, Turnstile


def test_after_a_burst_so_many_a_second_pass():
    limit = RateLimit(2.0, 3)
    assert [limit.take(1.0) for _ in range(4)] == [True] * 3 + [False]
    assert [limit.take(2.0) for _ in range(3)] == [True] * 2 + [False]


@pytest.mark.parametrize("start", [-100.0, 0.0, 100.0])
def test_a_bucket_refills_up_to_its_burst_wherever_the_clock_starts(start):
    limit = RateLimit(10, 5)
    assert [limit.take(start) for _ in range(6)] == [True] * 5 + [False]
    assert [limit.take(start + 0.25) for _ in range(3)] == [True, True, False]
    assert [limit.take(start + 100) for _ in range(6)] == [True] * 5 + [False]


async def test_one_task_passes_at_each_turn_of_the_loop():
    gate, passed = Turnstile(1_000.0), []

    async def go(number: int) -> None:
        await gate.wait(0.001)
        passed.append(number)

    async with trio.open_nursery() as nursery:
        for number in range(50):
            nursery.start_soon(go, number)
        counted = [0]
        while counted[-1] < 50:
            await trio.lowlevel.checkpoint()
            counted.append(len(passed))
    assert max(b - a for a, b in itertools.pairwise(counted)) == 1


async def test_who_waits_longest_passes_first_and_at_the_pace(autojump_clock):
    gate, passed = Turnstile(0.25, burst_seconds=0.0), []

    async def go(number: int) -> None:
        await gate.wait(0.01)
        passed.append(number)

    async with trio.open_nursery() as nursery:
        for number in range(10):
            nursery.start_soon(go, number)
            await trio.lowlevel.checkpoint()
            await trio.lowlevel.checkpoint()
    assert passed == list(range(10))
    assert 0.39 < trio.current_time() < 0.41


async def test_turnstiles_that_share_let_no_more_pass_than_one(autojump_clock):
    sharing = SharedTimeBudget()
    first, second, _unused = (Turnstile(100.0, 0.0, sharing) for _ in range(3))
    passed = {first: 0, second: 0}

    async def go(gate):
        while True:
            await gate.wait(1)
            passed[gate] += 1

    with trio.move_on_after(1):
        async with trio.open_nursery() as nursery:
            for gate in [*passed, *[first] * 20]:
                nursery.start_soon(go, gate)
    assert all(48 <= count <= 52 for count in passed.values())
