"""`run`s that share requests and a stream stay independent when one fails or is cancelled."""

import asyncio
import json
import socket
import threading
from datetime import timedelta

import pytest

import econode
from econode.client import request_line
from econode.client.transport import finish
from econode.client.websocket import Upgraded
from econode.tasks.feeder import Feeder
from tests.client.responses import OPENED
from tests.client.scripted import Scripted
from tests.waiting import wait_until

FIRST, SECOND, THIRD = (digit * 64 for digit in "123")


@pytest.fixture
def server():
    answers = {
        "/v1/blobs": [(200, {"digest": "ab"})],
        "/v1/blobs/several": [(200, {"blobs": [{"digest": "ab"}] * 2})],
        "/v1/tasks": [
            (200, {"tasks": tasks, "position": 7, **OPENED}) for tasks in ([FIRST], [SECOND, THIRD])
        ],
        f"/v1/tasks/{SECOND}/cancel": [(200, {})],
    }
    with Scripted(answers) as server:
        yield server


def submit_three(server, act):
    async def main():
        async with econode.connect(url=server.url, token="secret") as node:
            orders = [asyncio.create_task(node.submit("echo", data)) for data in "abc"]
            await asyncio.sleep(0)
            await act(orders)
            return await asyncio.gather(*orders, return_exceptions=True)

    return asyncio.run(main())


def test_orders_that_are_cancelled_together_open_nothing(server):
    async def cancel_all(orders):
        for order in orders:
            order.cancel()

    threads = set(threading.enumerate())
    assert {type(x) for x in submit_three(server, cancel_all)} == {asyncio.CancelledError}
    wait_until(lambda: set(threading.enumerate()) <= threads, "the background's end", 60)
    assert not server.find("/v1/tasks")


def test_an_order_that_is_cancelled_during_the_shared_request_loses_its_task(server, monkeypatch):
    has_begun, may_go_on, real = threading.Event(), threading.Event(), Feeder._open_tasks

    async def hold(feeder, batch, *others):
        if len(batch) > 1:
            has_begun.set()
            assert may_go_on.wait(60)
        return await real(feeder, batch, *others)

    async def cancel_one(orders):
        assert await asyncio.to_thread(has_begun.wait, 60)
        orders[1].cancel()
        await asyncio.wait([orders[1]])
        may_go_on.set()
        await asyncio.to_thread(wait_until, lambda: server.find(cancelling), "a cancellation", 60)

    cancelling = f"/v1/tasks/{SECOND}/cancel"
    monkeypatch.setattr(Feeder, "_open_tasks", hold)
    assert submit_three(server, cancel_one)[::2] == [FIRST, THIRD]


def test_a_wrong_option_fails_each_time(server):
    with econode.connect(url=server.url, token="secret") as node:
        for _ in range(2):
            with pytest.raises(TypeError):
                node.submit("echo", "a", seconds=timedelta(seconds=5))


def test_the_key_of_a_lost_response_repeats_the_same_request(server, monkeypatch):
    monkeypatch.setattr("econode.client.caller.PATIENCE_S", 0)
    server.answers["/v1/tasks"].insert(0, None)
    with econode.connect(url=server.url, token="secret") as node:
        with pytest.raises(econode.NoAnswer) as lost:
            node.submit("echo", "a")
        assert node.submit("echo", "a", key=lost.value.key) == FIRST
    first, second = server.find("/v1/tasks")
    assert first == second


def test_a_response_takes_as_long_as_its_parts_keep_coming(monkeypatch):
    ours, theirs = socket.socketpair()
    monkeypatch.setattr("econode.client.websocket._is_loopback", lambda _: True)
    line = request_line.RequestLine(lambda: Upgraded(ours, ours.close))
    parts = [(request_line.PART, json.dumps([200, {}]).encode() + b"\n")]
    parts += [(request_line.PART, b"a"), (request_line.END, b"b")]

    async def time_out_after_one_part(*_):
        (asked,) = line._asked.values()
        count, frame = len(asked.parts), request_line.encode_frame(parts[0][0], 0, parts.pop(0)[1])
        theirs.sendall(b"\x82%c%b" % (len(frame), frame))
        wait_until(lambda: len(asked.parts) > count, "the part", 60)

    monkeypatch.setattr("econode.client.wakers.Waker.wait", time_out_after_one_part)
    with theirs:
        assert finish(line.ask(b"", 1, is_call=False, is_async=False)) == (200, b"ab", {})
    wait_until(lambda: line.ended_s, "the line's end", 60)
