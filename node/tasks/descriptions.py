"""Converts a task's record in the node's database into the form that the HTTP API returns."""

from typing import cast

from crdt.facts.market import PPM
from crdt.tasks import TaskRow, find_failure_code
from econode.formats import failure_codes
from identity.keys import compute_peer_id
from node.problem import Problem
from node.schemas.task_options import Checks, TaskScore
from node.schemas.tasks import Task
from node.tasks.waits import Waits, explain_unsold
from protocols.ledger.checking import WAYS


def describe_task(row: TaskRow, waits: Waits) -> Task:
    """Convert a database row into the API's `Task`. `waits` must belong to the task's committee."""
    waiting, until_ms = waits.explain(row)
    code = find_failure_code(row)
    reason = explain_unsold(row, waits.list_asks(row)) if code == failure_codes.NO_BID else ""
    keys = [row.verifiers[i : i + 32] for i in range(0, len(row.verifiers), 32)]
    # Each score is stored as the judge's key of 32 bytes, and one byte.
    scores = [row.scores[i : i + 33] for i in range(0, len(row.scores), 33)]
    is_checked = None
    if row.output is not None:
        is_sampled = row.spot_checks.startswith("spot")  # most samples leave a given input out
        is_checked = (bool(row.verifiers) and not is_sampled) or WAYS[row.verification].is_voted
    return Task(
        id=row.task.hex(),
        state=row.state,  # type: ignore[arg-type]
        capability=waits.get_name(row.capability),
        requester=compute_peer_id(row.requester),
        input=row.input.hex(),
        input_bytes=row.input_bytes,
        budget=row.budget,
        deadline_ms=waits.get_deadline_ms(row),
        round=row.round,
        executor=None if row.winner is None else compute_peer_id(row.winner),
        price=row.price,
        grade=find_grade(row),
        output=None if row.output is None else row.output.hex(),
        output_bytes=row.output_bytes or None,
        verifiers=tuple(map(compute_peer_id, keys)),
        opened_ms=row.opened_ms,
        ended_ms=row.ended_ms,
        reason=waits.recall(row) or reason or row.reason,
        reason_code=code,
        verification=row.verification,
        progress_ppm=row.progress_ppm if row.output is None else PPM,
        scores=tuple(
            TaskScore(judge=compute_peer_id(entry[:32]), score=entry[32]) for entry in scores
        ),
        score=row.score,
        waiting=waiting,
        waiting_until_ms=until_ms,
        checked=is_checked,
        items=row.items if row.items > 1 else None,
        checks=_name_checks(row),
        needs=waits.describe_needs(row),
    )


def find_grade(row: TaskRow) -> str | None:
    """The grade of the task's result, or None.

    A grade is the committee's rating of a seller's work. No grade is shown if the seller rightly
    rejected the input, or gave the task back because its node stopped. Nor is the grade of an
    earlier attempt shown if the task's last attempt had no seller.
    """
    is_excused = find_failure_code(row) in (
        failure_codes.INPUT_REJECTED,
        failure_codes.SELLER_UNREACHABLE,
    )
    is_graded = row.state in ("settled", "failed") and not is_excused
    return row.grade if is_graded and row.winner else None


def _name_checks(row: TaskRow) -> Checks:
    if row.spot_checks or not WAYS[row.verification].reruns:
        return cast(Checks, row.spot_checks or row.verification)
    has_unchecked_output = row.output is not None and not row.verifiers
    return "none" if has_unchecked_output else "all"


def explain_no_result(task: Task) -> Problem:
    """Why a task has no result: its reason if it failed, else its state."""
    name = task.id[:16] + task.id[64:]  # the short id, and an item's suffix `.NUMBER`
    reason = f"it is {task.state}"
    shown = "its progress"
    if task.state in ("failed", "cancelled"):
        shown = "its details"
    if task.state == "failed":
        reason = f"it failed: {task.reason}" if task.reason else "it failed"
    return Problem(
        "no-result",
        f"task {name} has no result: {reason}",
        remedy=f"`econode task show {name}` shows {shown}",
        status=409,
    )
