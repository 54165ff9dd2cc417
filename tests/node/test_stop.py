"""Which signals end a node."""

import os
import signal

import pytest
import trio

import node.main
from node.main import _StopSignals


@pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT])
async def test_a_node_ends_when_it_is_told_to(nursery, number):
    stop = _StopSignals()
    await nursery.start(stop.watch)
    os.kill(os.getpid(), number)
    with trio.fail_after(5):
        await stop.asked.wait()
    assert stop.is_by_ctrl_c == (number == signal.SIGINT)


@pytest.mark.parametrize("has_terminal", [True, False])
async def test_only_a_terminal_that_closes_takes_its_node_along(nursery, monkeypatch, has_terminal):
    reopened = trio.Event()
    monkeypatch.setattr(node.main, "has_terminal", lambda: has_terminal)
    monkeypatch.setattr(node.main, "reopen_log", reopened.set)
    stop = _StopSignals()
    await nursery.start(stop.watch)
    os.kill(os.getpid(), signal.SIGHUP)
    with trio.fail_after(5):
        await (stop.asked if has_terminal else reopened).wait()
    assert stop.asked.is_set() == has_terminal
