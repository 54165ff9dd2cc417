"""Periodic tasks wake together, at multiples of their period."""

import trio

from node.machine.beat import await_beat


async def test_tasks_wake_at_their_beats_although_the_first_to_wait_is_cancelled(autojump_clock):
    woken = []

    async def wait(seconds):
        for _ in range(2):
            await await_beat(seconds)
            woken.append((trio.current_time(), seconds))

    with trio.move_on_after(0.25):
        await await_beat(1)
    async with trio.open_nursery() as nursery:
        for seconds in (0.5, 1, 1):
            nursery.start_soon(wait, seconds)
    assert sorted(woken) == [(0.5, 0.5), (1, 0.5), (1, 1), (1, 1), (2, 1), (2, 1)]
