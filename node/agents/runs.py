"""Starts, retries and cancels the runs of a seller or checker.

A run is one execution of a task on this machine. Each run serves one duty, an action that the task
expects of this node. A run is cancelled when the task no longer needs its result.
"""

import logging
from collections.abc import Awaitable, Callable, Collection
from functools import partial
from math import inf

import trio

from node.agents.work.executor import ExecutorClosed
from node.agents.work.patience import (
    compute_left_s,
    compute_retry_window_s,
    may_report_failure,
    move_on_when_due,
    repeat,
)
from node.logger.lines import about
from node.monitoring.spans import TellRun
from node.place import Place
from protocols.agents.findings import RunFailure
from protocols.ledger.duties import Duty

logger = logging.getLogger("econode.agent")

OUT_OF_TIME = "deadline"
"""The failure of a run that exceeded its lease (the time allowed) or its task's deadline."""

type Attempt[T] = Callable[[Duty], Awaitable[tuple[T, bool]]]
"""Runs a duty once; returns the outcome, and whether a failure is transient."""


class ActiveRuns:
    """Holds the runs under way, one for each task and round (attempt at the task).

    At most `count_max` run at once; further duties are left until a run ends. `wake` is called when
    a run has ended.
    """

    def __init__(
        self, place: Place, report_run: TellRun, wake: Callable[[], None], count_max: int
    ) -> None:
        self._place = place
        self._report_run = report_run
        self._wake = wake
        self._count_max = count_max
        self._scopes: dict[tuple[bytes, int], trio.CancelScope] = {}

    def __contains__(self, run: tuple[bytes, int]) -> bool:
        return run in self._scopes

    def start[T](
        self,
        nursery: trio.Nursery,
        duty: Duty,
        attempt: Attempt[T],
        record_outcome: Callable[[Duty, T | RunFailure], None],
    ) -> bool:
        """Start a run for the duty; `record_outcome` gets its outcome.

        Returns False if the duty has a run already, or `count_max` runs are under way.
        """
        if (duty.task, duty.round) in self._scopes or len(self._scopes) >= self._count_max:
            return False
        scope = self._scopes[duty.task, duty.round] = trio.CancelScope()
        nursery.start_soon(self._run, scope, duty, attempt, record_outcome)
        return True

    def cancel_unneeded(self, duties: Collection[Duty]) -> None:
        """Cancel the runs that none of these duties needs, to free their workers."""
        wanted = {(duty.task, duty.round) for duty in duties}
        for run, scope in self._scopes.items():
            if run not in wanted:
                scope.cancel()

    async def _run[T](
        self,
        scope: trio.CancelScope,
        duty: Duty,
        attempt: Attempt[T],
        record_outcome: Callable[[Duty, T | RunFailure], None],
    ) -> None:
        try:
            with scope:
                await self._run_with_retries(duty, attempt, record_outcome)
        except ExecutorClosed:
            return
        finally:
            del self._scopes[duty.task, duty.round]
        self._wake()

    async def _run_with_retries[T](
        self,
        duty: Duty,
        attempt: Attempt[T],
        record_outcome: Callable[[Duty, T | RunFailure], None],
    ) -> None:
        """Run the duty, retrying transient failures, and keep its result or a failure.

        The run is ended shortly before the task's deadline, so that the failure can still be
        reported in time: a missed deadline pauses this seller.
        """
        state = self._place.chain.state
        get_left_s = (
            partial(compute_left_s, state, duty) if may_report_failure(duty) else lambda: inf
        )

        async def run() -> tuple[T, bool]:
            """Make one attempt; returns its outcome, and whether to retry.

            A run that recovers an already committed result is retried after every failure. Only
            that result can be revealed, and after a restart the program that serves the capability
            may come back only later.
            """
            outcome, is_transient = await attempt(duty)
            return outcome, is_transient or (
                not may_report_failure(duty) and isinstance(outcome, RunFailure)
            )

        report = partial(self._report_run, self._place, duty)
        async with move_on_when_due(get_left_s, may_move=state.books.rules.paused_deadlines):
            # Leaving the block yields to tasks that drop the data of runs without an outcome.
            record_outcome(
                duty, await repeat(run, get_left_s, report, compute_retry_window_s(state, duty))
            )
            return
        logger.warning(
            "task %s: the time that its requester allows is up",
            duty.task.hex()[:8],
            extra=about("capability_failed", task=duty.task, reason=OUT_OF_TIME),
        )
        record_outcome(duty, RunFailure(OUT_OF_TIME))
