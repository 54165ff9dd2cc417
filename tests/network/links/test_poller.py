"""Sockets that are ready together are read together, and each fails alone."""

import socket

import pytest
import trio

from node.network.links.poller import Polled


@pytest.fixture
def pairs():
    made = [socket.socketpair() for _ in range(2)]
    yield made
    for pair in made:
        for end in pair:
            end.close()


async def test_all_are_read_before_any_is_handled(pairs):
    seen, is_handled = [], trio.Event()

    def after():
        seen.append("after")
        is_handled.set()

    for near, far in pairs:
        Polled(near.fileno(), lambda _now, near=near: seen.append(near.recv(9)), after)
        far.send(b"vote")
    await is_handled.wait()
    assert seen == [b"vote", b"vote", "after", "after"]


async def test_a_failure_reaches_its_own_task_and_no_other(pairs):
    (bad, to_bad), (good, to_good) = pairs
    failing = Polled(bad.fileno(), lambda _now: 1 / 0, lambda: None)
    sound = Polled(good.fileno(), lambda _now: good.recv(9), lambda: sound.end())
    to_bad.send(b"x")
    with pytest.raises(ZeroDivisionError):
        await failing.wait()
    to_good.send(b"x")
    await sound.wait()


async def test_the_number_of_a_closed_socket_may_be_taken_again(pairs):
    number = pairs[0][0].fileno()
    former = Polled(number, lambda _now: None, lambda: None)
    pairs[0][0].close()
    near, far = socket.socketpair()
    with near, far:
        assert near.fileno() == number
        later = Polled(number, lambda _now: near.recv(9), lambda: later.end())
        await former.wait()
        far.send(b"x")
        await later.wait()
