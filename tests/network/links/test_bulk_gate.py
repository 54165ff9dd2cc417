"""Bulk data waits outside a stream's queue, and takes turns."""

import trio
from trio.testing import wait_all_tasks_blocked

from node.network.links.bulk_gate import QUEUED_BYTES_MAX, BulkGate


async def test_senders_take_turns_and_urgent_ones_go_first(nursery):
    gate = BulkGate()
    sent = []

    async def send(name, count):
        for _ in range(count):
            await gate.wait(name in ("chat", "call"), None)
            gate.note_queued(QUEUED_BYTES_MAX)
            sent.append(name)

    for name, count in (("a", 3), ("b", 2), ("chat", 1), ("call", 1)):
        nursery.start_soon(send, name, count)
        await wait_all_tasks_blocked()
    for count in range(1, 7):
        assert len(sent) == count
        gate.note_written(QUEUED_BYTES_MAX)
        await wait_all_tasks_blocked()
    assert sent == ["a", "chat", "call", "a", "b", "a", "b"]


async def test_a_cancelled_call_and_a_broken_stream_end_the_wait(autojump_clock):
    gate = BulkGate()
    gate.note_queued(QUEUED_BYTES_MAX)
    with trio.fail_after(60):
        async with trio.open_nursery() as nursery:
            for _ in range(3):
                nursery.start_soon(gate.wait, False, None)
            await gate.wait(False, trio.CancelScope(deadline=trio.current_time() + 1))
            gate.release_all()
