"""Makes the calls of a run that has its worker, and notes them in the capability's health."""

import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path

import trio

from econode.agents import worker
from econode.agents.calling import RunFailed, make_limit_failure, make_timeout_failure
from node.agents.work.health import CapabilityHealth
from node.agents.work.items import ItemsRun, RunResult, run_items
from node.agents.work.outcomes import FailedRun, TurnRun, convert_failure
from node.agents.work.runners.base import CapabilityRun, CapabilityRunner

PROGRESS_NAME = worker.PROGRESS_NAME
"""A run may write how far it is into this file of its working folder: a number of percent."""
_PROGRESS_BYTES_MAX = 16


async def call_one(
    health: CapabilityHealth, runner: CapabilityRunner, run: CapabilityRun, data: bytes
) -> RunResult:
    """Call the program once, within its time limit."""
    result = None
    wall_s = runner.get_wall_s(run)
    with trio.move_on_after(wall_s) as run.timer:
        try:
            result = await runner.call(run, data)
        except RunFailed as failed:
            result = failed
        # OSError: no process could be started (out of files or memory, or a bad program).
        # UnicodeError: the service's host name is invalid.
        except (OSError, UnicodeError) as error:
            detail = f"cannot start the task's program: {error}"
            result = RunFailed("unreachable", detail, is_passing=True)
    result = make_timeout_failure(wall_s) if result is None else result
    _note_health(health, runner, run, result)
    return result


async def call_items(
    health: CapabilityHealth, runner: CapabilityRunner, run: CapabilityRun, items: Sequence[bytes]
) -> ItemsRun | FailedRun:
    async def run_one(data: bytes) -> RunResult:
        refusal = find_refusal(runner, run, data)
        if refusal is None:
            return await call_one(health, runner, run, data)
        return refusal

    async def run_some(batch: Sequence[bytes]) -> list[RunResult]:
        results: list[RunResult] | None = []
        with trio.move_on_after(runner.get_wall_s(run)) as run.timer, suppress(OSError):
            results = await runner.call_several(run, batch)
        if results:
            _note_health(health, runner, run, results[-1])
        return [await run_one(batch[0])] if results is None else results

    try:
        return await run_items(items, run_one, run_some, run.log)
    except RunFailed as failed:
        return convert_failure(failed)


def _note_health(
    health: CapabilityHealth, runner: CapabilityRunner, run: CapabilityRun, result: RunResult
) -> None:
    if runner.counts_for_health(result):
        health.note(run.spec.id, None if isinstance(result, bytes) else convert_failure(result))


async def call_turn(
    health: CapabilityHealth, runner: CapabilityRunner, run: CapabilityRun, items: Sequence[bytes]
) -> TurnRun:
    assert run.context.turn is not None
    run.context.turn.on_worker()
    if (refusal := find_refusal(runner, run, items[0])) is not None:
        return TurnRun([refusal])
    results = await runner.call_several(run, items)
    return TurnRun(results or [await call_one(health, runner, run, items[0])])


def find_refusal(runner: CapabilityRunner, run: CapabilityRun, data: bytes) -> RunResult | None:
    if len(data) > run.limits.input_bytes_max:
        cause = f"its input is too large: {len(data)} bytes"
        return make_limit_failure("refused", cause, "input_bytes_max", run.limits)
    return runner.find_refusal(run, data)


def read_progress_file(folder: Path) -> int:
    """The progress that a run has written into its folder, in ppm; 0 if it is unreadable."""
    try:
        # The run may have put a pipe or a symlink there: neither block on it nor follow it.
        flags = os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC
        descriptor = os.open(folder / PROGRESS_NAME, flags)
    except OSError:
        return 0
    try:
        percent = float(os.read(descriptor, _PROGRESS_BYTES_MAX))
    except OSError, ValueError:
        return 0
    finally:
        os.close(descriptor)
    if percent == percent:  # not NaN
        return int(min(max(percent, 0.0), 100.0) * 10_000)
    return 0
