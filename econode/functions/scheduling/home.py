"""Decides what this machine's idle workers run, once no check waits for them.

They take waiting items in the order of a process pool. When none waits, they repeat an item that a
seller has, but only if that is expected to end sooner.
"""

from math import ceil, inf

from econode.functions.scheduling.model import (
    AllowedMachines,
    ItemStage,
    LocalRun,
    WorkItem,
    Workload,
)
from econode.functions.scheduling.state import SchedulerState

_START_SECONDS = 1.0
"""The assumed delay of a seller that has not answered yet."""
_DELAY_SHARE_MAX = 0.07
"""Waiting for an overdue seller may make a job longer than at home alone by this share."""


def start_next(state: SchedulerState) -> bool:
    """Start a run on an idle worker. Returns False if there is nothing worth running."""
    workloads = [workload for workload in state.workloads if workload.runs_here]
    workloads.sort(key=lambda workload: workload.placement is not AllowedMachines.HOME)
    for waiting in (state.local_only, *(workload.waiting for workload in workloads)):
        if waiting:
            state.start_run(LocalRun(next(iter(waiting)), state.now))
            return True
    for workload in workloads:
        if workload.out and (item := _find_repeat(state, workload)):
            state.start_run(LocalRun(item, state.now, is_alone=False))
            return True
    return False


def _find_repeat(state: SchedulerState, workload: Workload) -> WorkItem | None:
    burst = workload.burst
    burst.idle_since_s = min(burst.idle_since_s, state.now)
    local_run_s = workload.timing.local_call_s or workload.timing.call_s
    if local_run_s is None or workload.placement is AllowedMachines.HOME:
        return next(reversed(workload.out))
    if state.now >= burst.next_repeat_at_s:
        # This machine may idle for the time that sellers have saved it, and a little more.
        workers = state.policy.workers
        idle_rounds_allowed = burst.done_remotely // workers + _DELAY_SHARE_MAX * ceil(
            burst.submitted / workers
        )
        idle_deadline_s = burst.idle_since_s + idle_rounds_allowed * local_run_s
        next_overdue_at_s = inf
        for item in reversed(workload.out):
            expected_end_s = _estimate_end(item, local_run_s)
            overdue_at_s = min(expected_end_s + local_run_s, idle_deadline_s)
            # An item that has come back from a seller may do so again, whatever the estimate says.
            if item.attempt <= 1:
                overdue_at_s = max(overdue_at_s, expected_end_s)
            if state.now + local_run_s < expected_end_s or state.now >= overdue_at_s:
                return item
            next_overdue_at_s = min(next_overdue_at_s, overdue_at_s)
        burst.next_repeat_at_s = next_overdue_at_s
    state.wake_at(burst.next_repeat_at_s)
    return None


def _estimate_end(item: WorkItem, local_run_s: float) -> float:
    if item.pack is None:
        return item.since_s + (
            local_run_s + _START_SECONDS if item.stage is ItemStage.IN_TASK else 0.0
        )
    account = item.pack.account
    if account.item_s is None:
        return (
            item.since_s + item.pack.sending_s + _START_SECONDS + local_run_s * len(item.pack.items)
        )
    delay_s = max(account.delay_s, item.pack.sending_s)
    return item.since_s + delay_s + account.item_s * len(item.pack.items)
