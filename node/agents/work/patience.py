"""Retries runs that failed transiently, while their task's deadline leaves time for it.

A duty is an action that a task expects of this node, such as running, judging or revealing.
"""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import asynccontextmanager
from math import inf

import trio

from node.pbft.driver import read_clock_ms
from protocols.ledger.duties import Duty
from protocols.ledger.state import EconomyState

PAUSE_SECONDS_MIN = 0.5
PAUSE_SECONDS_MAX = 30.0
REPORT_SECONDS = 1.0
"""The time reserved before the deadline for reporting a failure. A reported failure costs the
seller less than a missed deadline.
"""


async def repeat[T](
    run: Callable[[], Awaitable[tuple[T, bool]]],
    get_left_s: Callable[[], float],
    tell: Callable[[float, T], None] = lambda began_s, result: None,
    patience_s: float = inf,
) -> T:
    """Call `run` with backoff until it succeeds, fails for good, or time runs out.

    `run` returns its result, and whether that is a transient failure. `tell` gets each attempt's
    start time and result. No attempt begins later than `patience_s` after the first failure.
    """
    pause_s = PAUSE_SECONDS_MIN
    give_up_at_s = inf
    while True:
        began_s = trio.current_time()
        result, is_transient = await run()
        tell(began_s, result)
        needed_s = trio.current_time() - began_s + pause_s + REPORT_SECONDS
        give_up_at_s = min(give_up_at_s, trio.current_time() + patience_s)
        if (
            not is_transient
            or needed_s > get_left_s()
            or trio.current_time() + pause_s > give_up_at_s
        ):
            return result
        await trio.sleep(pause_s)
        pause_s = min(2 * pause_s, PAUSE_SECONDS_MAX)


@asynccontextmanager
async def move_on_when_due(
    get_left_s: Callable[[], float], *, may_move: bool
) -> AsyncIterator[None]:
    """Cancel the block shortly before a deadline, which `may_move` to a later time meanwhile."""
    left_s = max(0.0, get_left_s())
    margin_s = min(REPORT_SECONDS, left_s / 4)
    if not may_move:
        with trio.move_on_after(left_s - margin_s):
            yield
        return

    async def cancel_when_due() -> None:
        while (wait_s := get_left_s() - margin_s) > 0:
            await trio.sleep(wait_s)
        nursery.cancel_scope.cancel()

    try:
        async with trio.open_nursery() as nursery:
            nursery.start_soon(cancel_when_due)
            yield
            nursery.cancel_scope.cancel()
    except ExceptionGroup as group:  # callers expect the block's own exception
        raise group.exceptions[0] from None


def may_report_failure(duty: Duty) -> bool:
    """Whether this node may answer the duty by reporting that its run failed.

    It may not if it recomputes a result to reveal it after committing to its hash. Such a run is
    retried without a time limit.
    """
    return duty.kind in ("work", "judge", "answer", "sample", "accept")


def compute_left_s(state: EconomyState, duty: Duty) -> float:
    """Seconds until the result is due; 0 once the task has continued without it."""
    task = state.books.tasks.get(duty.task)
    if task is None or task.round != duty.round:
        return 0.0
    now_ms = read_clock_ms()
    if state.books.rules.paused_deadlines:  # only an outage lets a heartbeat's time pass unnoticed
        now_ms = min(now_ms, task.stage_deadline_ms)
    return (task.result_due_ms - max(now_ms, state.time_ms)) / 1000


def compute_retry_window_s(state: EconomyState, duty: Duty) -> float:
    """How many seconds to keep retrying an unreachable service.

    If the buyer itself set the lease (the time allowed for the work), only the deadline limits the
    retries. Otherwise they stop after `work_phase_ms`, the time that the committee gives an
    unresponsive seller, so that another seller can take over.
    """
    is_set_by_buyer = duty.lease_ms and not duty.is_lease_chosen and duty.phase == "lease"
    return inf if is_set_by_buyer else state.parameters.work_phase_ms / 1000
