"""A frozen turn stops all processes of a real sandbox, and its time counts for nothing."""

import ctypes
import os
import signal
import time
from contextlib import suppress
from dataclasses import replace
from pathlib import Path

import pytest
import trio
from trio.testing import MockClock

from node.machine.turn import PackTurns
from tests.functions.native.seller import SPEC, needs_landlock, read_result, selling
from tests.waiting import until

pytestmark = [needs_landlock, pytest.mark.networks]


@pytest.fixture
def clock():
    return MockClock(rate=1)


def work_in_two_processes():
    child = os.fork()
    Path(f"{os.getpid()}.pid").touch()
    while not os.path.exists("go"):
        Path("busy").write_text("the node watches this system call")
        time.sleep(0.001)  # simulated work
    if not child:
        os._exit(0)
    return os.waitpid(child, 0)[1]


def list_ways_to_wake():
    ways = []
    with suppress(PermissionError):
        os.kill(os.getpid(), signal.SIGCONT)
        ways.append("kill")
    if ctypes.CDLL("librt.so.1").timer_create(0, None, ctypes.byref(ctypes.c_void_p())) == 0:
        ways.append("timer")
    return ways


def read_state(mark):
    """The state of the process that made the file `mark`; empty if it has ended."""
    with suppress(FileNotFoundError, ProcessLookupError):
        state = Path(f"/proc/{mark.stem}/stat").read_text().rpartition(")")[2].split()[0]
        return state.strip("Z")
    return ""


async def run_turn(seller, turn, outcomes):
    context = replace(seller.make_context(), turn=turn)
    items = seller.make_items(work_in_two_processes, [()])
    outcomes += (await seller.executor.execute_turn(SPEC.id, items, context)).results


def list_marks(seller):
    return sorted(seller.home.glob("native/runs/*/*/*.pid"))


async def freeze(seller, turn):
    await until(lambda: len(list_marks(seller)) == 2)
    marks = list_marks(seller)
    turn.set_frozen("pause", True)
    await until(lambda: set(map(read_state, marks)) == {"T"})
    return marks


async def test_a_frozen_call_outlasts_its_limits_and_can_be_cancelled(tmp_path, clock):
    turn, outcomes = PackTurns(60), []
    async with selling(tmp_path) as seller:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_turn, seller, turn, outcomes)
            for _ in range(10):
                marks = await freeze(seller, turn)
                clock.jump(3_600)
                turn.set_frozen("pause", False)
            marks[0].with_name("go").touch()
        assert (read_result(outcomes[0]), turn.is_over) == (0, False)

        turn.set_frozen("ceiling", True)
        async with trio.open_nursery() as nursery:
            nursery.start_soon(run_turn, seller, turn, outcomes)
            await until(lambda: turn._freeze)
            assert (set(map(read_state, marks)), list_marks(seller)) == ({"T", ""}, [])
            turn.set_frozen("ceiling", False)
            marks = await freeze(seller, turn)
            nursery.cancel_scope.cancel()
        assert not any(map(read_state, marks))


@pytest.mark.full
async def test_a_call_cannot_arrange_to_be_woken(tmp_path):
    async with selling(tmp_path) as seller:
        assert await seller.run(list_ways_to_wake) == []
