"""Lists the duties (actions that tasks await) for which a seller or checker needs a result."""

from protocols.agents.findings import Findings, Outcomes
from protocols.ledger.duties import Duty, make_duty
from protocols.ledger.state import EconomyState


def list_work(state: EconomyState, me: bytes, outcomes: Outcomes) -> list[Duty]:
    """The duties to run a task whose result is not in `outcomes`, also if a restart lost it."""
    return [
        duty
        for duty in state.duties(me)
        if duty.kind in ("work", "reveal_work", "deliver") and duty.task not in outcomes
    ]


def list_sealed_work(state: EconomyState, me: bytes) -> list[Duty]:
    """The duties to open the results that `me` has sealed, also those that are not due yet because
    checkers are still at work.
    """
    return [
        make_duty(state.books.get_parameters(task), state.time_ms, task, "reveal_work", me)
        for task in state.books.tasks.values()
        if (work := task.works.get(me)) and work.commitment and work.output is None
        if me == task.executor or not task.checking.delivers_first
    ]


def list_judging(state: EconomyState, me: bytes, findings: Findings) -> list[Duty]:
    """The duties to judge a result whose score is not known yet, or was lost in a restart."""
    return [
        duty
        for duty in state.duties(me)
        if duty.kind in ("judge", "reveal_score") and (duty.task, duty.round) not in findings.scores
    ]
