"""Hedging: decides when a buyer's slow task gets a second copy, and which of the two to cancel."""

import dataclasses
from dataclasses import dataclass

from msgspec.structs import replace

from crdt.facts.resources import AVOIDED_MAX
from protocols.ledger.books import Books
from protocols.ledger.eligibility import list_eligible, select_able
from protocols.ledger.operations.operation import TaskSpec
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.room import can_be_checked

TASKS_PER_COPY = 10
"""One in this many tasks may be copied."""
SAVED_COPIES_MAX = 5
"""The most unused copies that are saved up."""
_STAGES_BEFORE_RESULT = ("queued", "bid_commit", "bid_reveal", "lease")


@dataclass(slots=True)
class CopyBudget:
    """A token bucket that limits copies to a tenth of the tasks. It starts with one copy."""

    tenths: int = TASKS_PER_COPY

    def note_awarded(self) -> None:
        self.tenths = min(self.tenths + 1, TASKS_PER_COPY * SAVED_COPIES_MAX)

    def take(self) -> bool:
        if has_enough := self.tenths >= TASKS_PER_COPY:
            self.tenths -= TASKS_PER_COPY
        return has_enough


def find_obstacle(books: Books, task: Task) -> str:
    """Why a task cannot have a copy; empty if it can. A copy needs one further seller."""
    if task.items > 1 or task.terms.votes:
        return "packs and votes get no second copy"
    sellers = list_eligible(books, task.capability, task.requester, task.terms.verification)
    sellers = select_able(books, sellers, task.capability, task.terms)
    first_seller = task.executor or min(sellers, default=b"")  # before the award, assume one
    avoided = (*(task.terms.avoid or ()), first_seller)
    copy = dataclasses.replace(task, terms=replace(task.terms, avoid=avoided))
    if len(sellers) < 2 or not can_be_checked(books, copy):
        return "a second copy needs one more seller than there are"
    return ""


def plan_copy(task: Task, run_ms: int, usual_ms: float | None, now_ms: int) -> TaskSpec | None:
    """The specification of a second copy, if the task has run longer than `usual_ms` (the 90th
    percentile of run times); else None. The copy excludes the task's seller, which would otherwise
    win again.
    """
    if task.stage != "lease" or usual_ms is None or run_ms <= usual_ms:
        return None
    avoided = tuple(sorted({*(task.terms.avoid or ()), task.executor or b""}))
    if len(avoided) > AVOIDED_MAX or now_ms >= task.deadline_ms:
        return None
    return TaskSpec(
        task.capability,
        task.input,
        task.input_bytes,
        task.budget,
        task.deadline_ms - now_ms,
        replace(task.terms, avoid=avoided),
    )


def choose_task_to_cancel(
    first: Task | None, copy: Task | None, *, has_copy_won: bool
) -> Task | None:
    """Choose whether to cancel the `first` task or its `copy` now; None if neither.

    An argument is None if that task has ended. A task with a committed result cannot be cancelled.
    A task is not cancelled during its auction either, because bids that arrived afterwards would
    cost their sellers a fee.
    """
    has_first_committed = first is None or first.stage not in _STAGES_BEFORE_RESULT
    if has_first_committed:
        loser = copy
    elif has_copy_won:
        loser = first
    else:
        return None
    if loser and loser.stage in ("queued", "lease") and not loser.overdue:
        return loser
    return None
