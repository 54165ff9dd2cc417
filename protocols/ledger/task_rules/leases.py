"""Rules for a task that a seller is running: its heartbeats, and cancellation by the buyer.

The lease is the time that the seller (`executor`) may take.
"""

from crdt.facts import AgreementCancelled
from protocols.genesis import PPM
from protocols.ledger import lateness
from protocols.ledger.amounts import Part, compute_moves, compute_share
from protocols.ledger.books import Books
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.operations.tasks import Beat, CancelTask
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules import checks, metering, outputs
from protocols.ledger.task_rules.bidding import find_round, return_deposits
from protocols.ledger.task_rules.checks import BEATS_PER_INTERVAL_MAX
from protocols.ledger.task_rules.endings import end_task
from protocols.ledger.task_stages import enter_stage
from protocols.ledger.task_terms import compute_beat_ms, compute_lease_ms


def hear_beat(books: Books, signer: bytes, item: Beat) -> None:
    """Record a heartbeat; the next is due one interval from now. Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    if task.rules.heartbeats and signer in task.verifiers:
        checks.record_heartbeat(books, task, signer)
        return
    interval_ms = compute_beat_ms(books.get_parameters(task), task)
    end_ms = task.lease_ms + task.terms.grace_ms
    if signer != task.executor:
        raise OperationRefused("not_executor")
    if task.rules.heartbeats and task.stage == "delivery":
        outputs.extend_delivery(books, task)
        return
    if task.stage != "lease" or books.time_ms >= end_ms:
        raise OperationRefused("too_late")
    if not interval_ms:
        raise OperationRefused("no_heartbeat_wanted")
    if books.time_ms < task.beat_ms + interval_ms // BEATS_PER_INTERVAL_MAX:
        raise OperationRefused("too_early")
    if item.progress_ppm < task.progress_ppm:
        raise OperationRefused("progress_goes_back")
    task.beat_ms = books.time_ms
    task.progress_ppm = item.progress_ppm
    enter_stage(books, task, "lease", (signer,), min(interval_ms, end_ms - books.time_ms))
    checks.emit_heartbeat(books, task, task.stage_deadline_ms)


def cancel(books: Books, ordered: OrderedOperation, body: CancelTask) -> None:
    """Cancel a task for its buyer. Raises OperationRefused."""
    task = books.tasks.get(body.task)
    if task is None:
        raise OperationRefused("unknown_task")
    if ordered.signer != task.requester:
        raise OperationRefused("not_requester")
    if task.stage == "lease":
        if task.overdue:
            raise OperationRefused("too_late")
        _cancel_agreement(books, task)
    elif task.stage not in ("queued", "bid_commit", "bid_reveal"):
        raise OperationRefused("work_sealed")
    lateness.excuse(books, task.waiting)
    refund: Part = (task.requester, "escrow", task.requester, "free", task.escrow)
    moves = compute_moves(refund) + return_deposits(task, task.bids)
    end_task(books, task, "cancelled", moves)


def _cancel_agreement(books: Books, task: Task) -> None:
    """Pay the seller for the time that it held the task; its reported progress proves nothing."""
    executor = task.executor
    assert executor is not None
    lease_ms = compute_lease_ms(books.get_parameters(task), task.terms)
    if task.has_open_lease:
        lease_ms = task.lease_ms - task.awarded_ms
    until_ms = books.time_ms
    if task.rules.paused_deadlines:  # the run may have ended early in an outage
        until_ms = min(until_ms, task.beat_ms + compute_beat_ms(books.get_parameters(task), task))
    held_ms = until_ms - task.awarded_ms
    spent_ppm = held_ms * PPM // lease_ms
    paid_ppm = min(PPM, max(books.get_parameters(task).cancel_pay_ppm_min, spent_ppm))
    paid = compute_share(task.price, paid_ppm)
    if metering.is_paid_by_time(task, executor):
        paid = metering.bill_cancelled(books, task, held_ms)
    books.agents[executor].active -= 1
    task.escrow -= paid
    books.emit(
        AgreementCancelled(
            task=task.id,
            round=task.round,
            executor=executor,
            paid=paid,
            moves=compute_moves(
                (task.requester, "escrow", executor, "free", paid),
                (executor, "locked", executor, "free", task.deposit),
            ),
        )
    )
