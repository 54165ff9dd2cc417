"""The states of a run, and the changes between them.

receiving -> queued -> preparing -> running <-> frozen
                ^----------'-----------'----------'     the seller's node has stopped
each of these -> ended -> released

A call of a function or model has no state `preparing`.
"""

from enum import StrEnum


class RunState(StrEnum):
    """Where a run stands at its seller."""

    RECEIVING = "receiving"
    """The seller has not stored the order yet."""
    QUEUED = "queued"
    PREPARING = "preparing"
    """It has its cores, and gets its environment and files. That time is free."""
    RUNNING = "running"
    FROZEN = "frozen"
    """Its processes stand still. That time is free."""
    ENDED = "ended"
    """Its outcome waits for the buyer."""
    RELEASED = "released"
    """The buyer has its results, so the seller may delete them."""

    @property
    def has_processes(self) -> bool:
        return self in (RunState.RUNNING, RunState.FROZEN)

    @property
    def is_over(self) -> bool:
        return self in (RunState.ENDED, RunState.RELEASED)


NEXT_STATES = {
    RunState.RECEIVING: {RunState.QUEUED, RunState.ENDED},
    RunState.QUEUED: {RunState.PREPARING, RunState.RUNNING, RunState.ENDED},
    RunState.PREPARING: {RunState.RUNNING, RunState.QUEUED, RunState.ENDED},
    RunState.RUNNING: {RunState.FROZEN, RunState.QUEUED, RunState.ENDED},
    RunState.FROZEN: {RunState.RUNNING, RunState.QUEUED, RunState.ENDED},
    RunState.ENDED: {RunState.RELEASED},
    RunState.RELEASED: set(),
}
STARTS_MAX = 10
"""The most starts of a run that may be retried. The run itself may be what stops the machine."""
FRESH_STARTS_MAX = 4
"""The most starts of a run that begins anew. They are fewer, since each repeats all of the work."""


def choose_after_stop(
    state: RunState, starts: int, may_retry: bool, is_repeatable: bool = False
) -> RunState:
    """The state in which a run goes on after its seller's node has stopped.

    A program has effects. So one that has started repeats only if its buyer has asked for that, or
    if it `is_repeatable`: none of its effects can have left its folder.
    """
    if state.is_over:
        return state
    starts_max = STARTS_MAX if may_retry else FRESH_STARTS_MAX if is_repeatable else 0
    if state.has_processes and starts >= starts_max:
        return RunState.ENDED
    return RunState.QUEUED
