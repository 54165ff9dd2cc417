"""Delivery and acceptance of results that no checker runs again.

The seller (`executor`) shows receipts of f+1 members that hold the output; then a panel or the
buyer decides what it is worth. One of those members is honest, so the output cannot be withheld
later. A seller that cannot show the receipts has given no result.
"""

from crdt.facts import DeliveryBegan, OutputHeld, WorkAnswered
from protocols.genesis import PPM
from protocols.ledger import lateness
from protocols.ledger.books import Books
from protocols.ledger.operations.tasks import AcceptWork
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_model import Task, get_result
from protocols.ledger.task_rules import panel
from protocols.ledger.task_rules.bidding import find_round, retry_task
from protocols.ledger.task_rules.checks import BEATS_PER_INTERVAL_MAX, emit_heartbeat
from protocols.ledger.task_rules.settlement import (
    compute_verdict,
    end_rejected,
    fail_round,
    settle_undisputed,
)
from protocols.ledger.task_rules.slashing import pause, revoke_lease
from protocols.ledger.task_stages import enter_stage
from protocols.ledger.task_terms import compute_accept_ms, compute_beat_ms

DELIVERY_MS_MAX = 3_600_000
"""How long heartbeats can extend a delivery, from version 5 on."""


def begin_delivery(books: Books, task: Task) -> None:
    """Wait for the seller to reveal its committed result, with the members' receipts."""
    assert task.executor is not None
    duration_ms = books.get_parameters(task).delivery_phase_ms
    if task.rules.heartbeats:
        duration_ms = max(duration_ms, compute_beat_ms(books.get_parameters(task), task))
        task.beat_ms = books.time_ms
        task.checks_ms = books.time_ms + max(duration_ms, DELIVERY_MS_MAX)
    enter_stage(books, task, "delivery", (task.executor,), duration_ms)
    books.emit(
        DeliveryBegan(
            task=task.id,
            round=task.round,
            seed=books.seed,
            deadline_ms=task.stage_deadline_ms,
        )
    )


def extend_delivery(books: Books, task: Task) -> None:
    """Extend the delivery's deadline on a heartbeat of the seller. Extensions are allowed because a
    missed delivery is fined, and the buyer's input may have made the output large. Raises
    OperationRefused.
    """
    assert task.executor is not None
    if books.time_ms >= task.checks_ms:
        raise OperationRefused("too_late")
    interval_ms = compute_beat_ms(books.get_parameters(task), task)
    if books.time_ms < task.beat_ms + interval_ms // BEATS_PER_INTERVAL_MAX:
        raise OperationRefused("too_early")
    task.beat_ms = books.time_ms
    duration_ms = max(interval_ms, books.get_parameters(task).delivery_phase_ms)
    enter_stage(
        books, task, "delivery", (task.executor,), min(duration_ms, task.checks_ms - task.beat_ms)
    )
    emit_heartbeat(books, task, task.stage_deadline_ms)


def close_delivery(books: Books, task: Task) -> None:
    """Close the delivery stage: pass the output on to be judged, or fail a seller that is late."""
    executor = task.executor
    assert executor is not None
    work = task.works[executor]
    if work.output is None:
        if books.is_banned(executor):
            revoke_lease(books, task, executor)
            retry_task(books, task, executor)
        else:
            pause(books, executor)
            fail_round(books, task, lateness.get_silence_slash_ppm(books, task))
        return
    if work.rejection:
        end_rejected(books, task, work.rejection)
        return
    buyer_decides = task.checking.is_unchecked
    if buyer_decides:
        duration_ms = compute_accept_ms(books.get_parameters(task), task.terms)
        enter_stage(books, task, "acceptance", (task.requester,), duration_ms)
    emit_output_held(books, task, task.stage_deadline_ms if buyer_decides else None)
    if task.checking.is_scored:
        panel.draw(books, task, escalated=False)
    elif task.checking.reruns:  # the task was not drawn for an audit
        settle_undisputed(books, task, compute_verdict(books, task))


def emit_output_held(books: Books, task: Task, answer_deadline_ms: int | None) -> None:
    """Record that members hold the seller's output. `answer_deadline_ms` is for the buyer."""
    result = get_result(task)
    assert result is not None
    output, output_bytes = result
    books.emit(
        OutputHeld(
            task=task.id,
            round=task.round,
            output=output,
            output_bytes=output_bytes,
            holders=task.holders,
            deadline_ms=answer_deadline_ms,
        )
    )


def accept_work(books: Books, signer: bytes, item: AcceptWork) -> None:
    """Record the share of the price that the buyer accepts to pay. Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    if signer != task.requester:
        raise OperationRefused("not_requester")
    if task.stage != "acceptance":
        raise OperationRefused("too_early" if task.checking.is_unchecked else "not_asked")
    if 0 < item.paid_ppm < PPM and not task.checking.may_pay_part:
        raise OperationRefused("all_or_nothing")
    task.answer_ppm = item.paid_ppm
    emit_buyer_answer(books, task, item.paid_ppm, silent=False)
    books.hear(task, signer)


def close_acceptance(books: Books, task: Task) -> None:
    """Settle by the buyer's answer. A silent buyer pays in full, but without the bonus."""
    accepted_ppm = task.answer_ppm
    if accepted_ppm is None:
        emit_buyer_answer(books, task, PPM, silent=True)
    verdict = compute_verdict(books, task, is_excellent=accepted_ppm is not None)
    settle_undisputed(books, task, verdict.dispute(PPM if accepted_ppm is None else accepted_ppm))


def emit_buyer_answer(books: Books, task: Task, paid_ppm: int, *, silent: bool) -> None:
    books.emit(
        WorkAnswered(
            task=task.id,
            round=task.round,
            requester=task.requester,
            paid_ppm=paid_ppm,
            silent=silent,
        )
    )
