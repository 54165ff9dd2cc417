"""Async functions and generators run on a lasting loop, in a program and in workers."""

import asyncio
import importlib
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, closing
from functools import partial
from pathlib import Path

import pytest

from econode.agents.calling import RunFailed, attempt
from econode.agents.functions import TaskFunction
from econode.agents.offering import _call_until_cancelled
from econode.agents.runs import Control
from econode.agents.workers import Workers
from econode.formats.json_values import decode_value
from tests.waiting import wait_until

ROOT = Path(__file__).parents[3]
everywhere = pytest.mark.parametrize("way", ["program", "workers"])
both_libraries = pytest.mark.parametrize("module", ["on_asyncio", "on_trio"])


@pytest.fixture
def load():
    with ExitStack() as stack:

        def load(way, module, name, jobs=1):
            module = f"tests.agents.serving.{module}"
            if way == "workers":
                return stack.enter_context(closing(Workers(f"{module}:{name}", ROOT, jobs, 60))).run
            function = getattr(importlib.import_module(module), name)
            return partial(_call_until_cancelled, TaskFunction(function))

        yield load


def run_under(control, run, text):
    with control.as_current():
        return attempt(run, text.encode())


@everywhere
@both_libraries
def test_a_cancellation_reaches_its_task_alone_and_the_loop_lives_on(load, way, module, tmp_path):
    run = load(way, module, "act", jobs=2)
    runs = {name: (Control(), tmp_path / name) for name in ("cancelled", "kept")}
    with ThreadPoolExecutor(2) as threads:
        outcomes = {}
        for name, (control, folder) in runs.items():
            folder.mkdir()
            if name == "cancelled":
                first_loop = run(b"")
            outcomes[name] = threads.submit(run_under, control, run, f"wait {folder}")
            wait_until(lambda it=control: it.read_progress() == 400_000, "its progress", 60)
        runs["cancelled"][0].cancel()
        assert outcomes["cancelled"].result().rejection is None
        assert run(b"") == first_loop
        (tmp_path / "kept" / "go").touch()
        assert isinstance(outcomes["kept"].result(), bytes)
    assert [path.parent.name for path in tmp_path.glob("*/cancelled")] == ["cancelled"]
    loop = run(b"")
    assert attempt(run, b"leave").rejection == "SystemExit"
    assert run(b"") == loop


@everywhere
@both_libraries
def test_an_async_generator_streams_its_pieces(load, way, module):
    control, pieces = Control(), []
    control.emit = pieces.append
    result = run_under(control, load(way, module, "count"), "3")
    assert (decode_value(result), b"".join(pieces), pieces[0]) == ([0, 1, 2], result, b"[0\n")


@everywhere
@both_libraries
def test_an_endless_generator_ends_by_its_cancellation(load, way, module):
    run, control = load(way, module, "count"), Control()
    control.emit = lambda _: control.cancel()
    assert isinstance(run_under(control, run, str(10**15)), RunFailed)
    assert decode_value(run(b"1")) == [0]


def test_a_worker_that_ignores_its_cancellation_is_killed(load, tmp_path):
    run, control = load("workers", "on_asyncio", "cling"), Control()
    with ThreadPoolExecutor(1) as threads:
        outcome = threads.submit(run_under, control, run, str(tmp_path))
        wait_until((tmp_path / "begun").exists, "its start", 60)
        control.cancel()
        assert isinstance(outcome.result(), RunFailed)


def test_a_cancelled_future_does_not_blame_the_input():
    async def function(_):
        future = asyncio.get_running_loop().create_future()
        future.cancel()
        await future

    assert attempt(TaskFunction(function), b"").rejection is None
