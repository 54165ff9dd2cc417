"""Looks after a seller's runs at each tick: freezes, charges, stores and expires them.

A run that is paid by time is frozen at its buyer's ceiling, or at the end of its credit. Its result
is stored until the buyer releases it.
"""

from collections.abc import Callable

import trio

from econode.exec.formats.states import RunState
from node.calls.billing import CHARGE_MS, Billing
from node.calls.kept_results import RETENTION_MS, STORED_RETENTION_MS
from node.calls.products import CallFailed
from node.calls.run_output import RunOutput
from node.calls.sales import Customer, SoldRun
from node.calls.sold_runs import SoldRuns
from node.machine.clock import read_clock_ms
from protocols.calls.messages import Frozen

UNFOLLOWED_SECONDS_MAX = 600.0
"""How long an incomplete input, or a call that is not paid by time, waits for its buyer."""
FROZEN_SECONDS_MIN = 60.0
"""A run that its buyer leaves frozen keeps its worker from other calls for as long as it has run,
and at least for this time."""
_STORE_DELAY_MS = 3_000
"""The delay before a short run's result is stored. Most are released sooner."""


class Upkeep:
    """`has_queue` says whether calls wait for a worker that a given run could free."""

    def __init__(
        self, runs: SoldRuns, billing: Billing, has_queue: Callable[[SoldRun], bool]
    ) -> None:
        self._runs = runs
        self._billing = billing
        self._has_queue = has_queue

    def supervise(self, customer: Customer) -> None:
        """Freeze, thaw, charge and expire a customer's runs."""
        running = [run for run in customer.runs.values() if run.is_paid_as_it_runs and run.work]
        unfunded = set(self._billing.refresh_unfunded_runs(customer, running))
        for run in running:
            self._freeze_or_thaw(run, is_funded=run not in unfunded)
        lost = 0
        now_ms = read_clock_ms()
        for run in list(customer.runs.values()):
            if _has_expired(run, now_ms):
                lost += run.count_unpaid()
                self._runs.fail(run, CallFailed("failed", "the result was not fetched in time"))
                self._runs.drop(run)
            elif run.is_paid_as_it_runs:
                self._billing.charge_if_due(run)
        self._billing.note_loss(customer.buyer, lost)

    def _freeze_or_thaw(self, run: SoldRun, *, is_funded: bool) -> None:
        if run.work is None or (turn := run.work.turn) is None:
            return
        cause: Frozen | None = None
        if run.ceiling_ms < run.limit_ms and turn.read_ms() >= run.ceiling_ms:
            cause = "ceiling"
        elif not is_funded:
            cause = "credit"
        turn.set_frozen("payment", cause is not None)
        now = trio.current_time()
        if run.frozen in (None, "pause"):
            run.frozen_at = now
        is_paused_by_owner = cause is None and turn.is_frozen
        run.frozen = "pause" if is_paused_by_owner else cause
        if run.state.has_processes:
            run.change_state(RunState.FROZEN if run.frozen else RunState.RUNNING)
        frozen_s = now - run.frozen_at
        # A stored run gives up its cores while it is frozen, so it can wait.
        if cause is None or run.is_stored or frozen_s <= max(FROZEN_SECONDS_MIN, turn.used_s):
            return
        if 1_000 * frozen_s > RETENTION_MS or self._has_queue(run):
            self._billing.note_loss(run.customer.buyer, run.count_unpaid())
            detail = f"the run stood still for {frozen_s:.0f} s at the end of the buyer's {cause}"
            self._runs.fail(run, CallFailed("failed", detail))

    async def store_results(self, customer: Customer, *, is_stopping: bool = False) -> None:
        """Move a customer's unfetched results from memory to disk."""
        waiting_bytes = 0
        for run in list(customer.runs.values()):
            if run.ended_ms is None or run.is_stored or not run.output:
                continue
            is_old = read_clock_ms() > run.ended_ms + _STORE_DELAY_MS and not run.is_sending
            _, run_ms = run.units
            is_due = is_old or is_stopping or run_ms >= CHARGE_MS
            if run.is_paid_as_it_runs and is_due and not run.needs_no_output:
                await self._runs.stored_results.store(run)
            if (run in self._runs.stored_results or run.needs_no_output) and not run.is_sending:
                run.output = RunOutput()
            elif is_old:
                waiting_bytes += len(run.output)
        customer.waiting_bytes = waiting_bytes


def _has_expired(run: SoldRun, now_ms: int) -> bool:
    if run.is_paid_as_it_runs and run.has_input:
        retention_ms = STORED_RETENTION_MS if run.is_stored else RETENTION_MS
        return run.ended_ms is not None and now_ms > run.ended_ms + retention_ms
    return run.follower is None and trio.current_time() > run.detached_at + UNFOLLOWED_SECONDS_MAX
