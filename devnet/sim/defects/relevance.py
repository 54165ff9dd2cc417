"""Decides which simulation plans can reveal an injected bug, so that the search skips the others.

A bug that loses written data shows only in a power loss, and one that accepts a lie only if there
is a liar. Skipping the other plans does not change which seed is found, only how soon.
"""

from collections.abc import Callable

from devnet.sim.plan import BEFORE_LOAD, PRIMARY, Behaviour, FaultKind, Habit, WorldPlan

Relevance = Callable[[WorldPlan], bool]


def lies(*behaviours: Behaviour) -> Relevance:
    """Select plans in which a Byzantine member has one of these behaviours."""
    return lambda plan: any(liar.behaviour in behaviours for liar in plan.byzantine)


def habit(*habits: Habit) -> Relevance:
    return lambda plan: any(liar.habit in habits for liar in plan.byzantine)


def lies_alike(plan: WorldPlan) -> bool:
    """Whether a member that falsifies messages sends the same false message to everybody."""
    return any(liar.alike for liar in plan.byzantine)


def faults(*kinds: FaultKind) -> Relevance:
    return lambda plan: any(fault.kind in kinds for fault in plan.faults)


def deaf_to(*kinds: str) -> Relevance:
    """Select plans in which some member loses messages of one of these kinds for a while."""
    return lambda plan: any(fault.detail in kinds for fault in plan.faults)


def hides_clients(plan: WorldPlan) -> bool:
    """Whether clients reach only f+1 members, where f is the number that may be faulty."""
    return bool(plan.hearers)


def pipelines(plan: WorldPlan) -> bool:
    return plan.pipelines


def starts_again(plan: WorldPlan) -> bool:
    return faults("power_loss", "disk_full")(plan)


def changes_views(plan: WorldPlan) -> bool:
    """Whether the plan has a fault that can force a view change: one that hits the primary, or one
    by which all members, or all but one, lose a kind of message.
    """
    return any(
        PRIMARY in fault.nodes or (fault.kind == "deaf" and len(fault.nodes) >= plan.n - 1)
        for fault in plan.faults
    )


def changes_members(plan: WorldPlan) -> bool:
    """Whether a member may join, leave or be expelled."""
    return bool(plan.changes) or plan.accuses


def transfers(plan: WorldPlan) -> bool:
    """Whether a member that was down for long fetches a state in many chunks."""
    return plan.chunk_bytes > 0


def interrupts_loads(plan: WorldPlan) -> bool:
    """Whether a member loses power after fetching a state and before loading it."""
    return any(fault.detail == BEFORE_LOAD for fault in plan.faults)


def seeks_states(plan: WorldPlan) -> bool:
    """Whether members fetch a whole state even when they are only a little behind."""
    return plan.transfer_batches_min > 0


def no_plan(plan: WorldPlan) -> bool:
    """Select no plan: only Twins scenarios (`twins.py`) reveal the bug."""
    return False


def both(*parts: Relevance) -> Relevance:
    return lambda plan: all(part(plan) for part in parts)
