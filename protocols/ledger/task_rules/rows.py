"""Builds the ledger database's row of a running task from the state alone.

This serves a node that starts from a state snapshot, and so has not seen the earlier log. Fields
that only the log holds stay empty: the reason of an earlier failure, and the former seller of a
task that waits for another auction.
"""

from crdt.tasks import TaskRow
from protocols.ledger.task_model import Stage, Task, get_result

_STATES: dict[Stage, str] = {
    "queued": "opened",
    "bid_commit": "bidding",
    "bid_reveal": "bidding",
    "lease": "working",
    "acceptance": "delivered",
}
"""The row's state for each stage; every other stage is "verifying"."""


def make_task_row(task: Task) -> TaskRow:
    """The row of a task between two batches."""
    has_agreement = task.executor is not None
    holders = () if task.checking.hides_output else task.holders
    result = get_result(task) if holders else None
    output, output_bytes = result if result else (None, 0)
    is_settling = task.checking.hides_output and task.stage == "acceptance"
    return TaskRow(
        task=task.id,
        requester=task.requester,
        capability=task.capability,
        state="verifying" if is_settling else _STATES.get(task.stage, "verifying"),
        round=task.round,
        budget=task.budget,
        winner=task.executor,
        price=task.shown_price if has_agreement else None,
        grade=None,
        output=output,
        opened_ms=task.opened_ms,
        ended_ms=None,
        input=task.input,
        input_bytes=task.input_bytes,
        deadline_ms=task.deadline_ms,
        verifiers=b"".join(task.verifiers),
        holders=b"".join(holders),
        output_bytes=output_bytes,
        reason="",
        verification=task.terms.verification if task.terms.checks else task.verification,
        progress_ppm=task.progress_ppm,
        scores=b"".join(
            key + bytes([work.score])
            for key, work in sorted(task.works.items())
            if work.score is not None
        ),
        score=None,
        items=task.items,
        spot_checks=task.terms.checks or "",
    )
