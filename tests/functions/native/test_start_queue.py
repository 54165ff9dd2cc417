"""Sandboxes start a few at a time, and no start holds up the others for good."""

import trio

from node.machine.turn import PackTurns
from node.native.start_queue import WAIT_SECONDS_MAX, StartQueue


async def start(queue, began, seconds, turn=None):
    async with queue.admit(turn):
        began.append(trio.current_time())
        await trio.sleep(seconds)  # simulated work


async def test_stalled_and_cancelled_starts_leave_the_width_as_it_was(autojump_clock):
    queue = StartQueue(2)
    began = []
    with trio.move_on_after(100):
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(start, queue, began, 1_000)
    async with trio.open_nursery() as nursery:
        for _ in range(5):
            nursery.start_soon(start, queue, began, 1)
    assert began == [0, 0, WAIT_SECONDS_MAX, 100, 100, 101, 101, 102]


async def test_a_turn_that_freezes_in_the_queue_lets_others_pass(autojump_clock):
    queue = StartQueue(1)
    turn = PackTurns(1)
    began = []
    async with trio.open_nursery() as nursery:
        async with queue.admit(None):
            nursery.start_soon(start, queue, began, 1, turn)
            await trio.sleep(1)
            turn.set_frozen("owner", True)
        await start(queue, began, 5)
        assert began == [1]
        turn.set_frozen("owner", False)
    assert began == [1, 6]
