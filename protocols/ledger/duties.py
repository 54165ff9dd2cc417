"""Derives duties from a task's stage. A duty is an action that the task awaits from one account
(bid, run, reveal and so on), with the data needed to perform it.
"""

from protocols.genesis import Parameters
from protocols.ledger.model import Duty, DutyKind, Stage, Task, compute_seat_price
from protocols.ledger.task_terms import (
    compute_beat_ms,
    compute_check_fee,
    compute_default_lease_ms,
    extend_lease_ms,
)

_DUTY_BY_STAGE: dict[Stage, DutyKind] = {
    "bid_commit": "bid",
    "bid_reveal": "reveal_bid",
    "lease": "work",
    "work_commit": "work",
    "work_reveal": "reveal_work",
    "extra_commit": "work",
    "extra_reveal": "reveal_work",
    "delivery": "deliver",
    "acceptance": "accept",
    "asking": "ask",
}
_NEEDING_INPUT: tuple[DutyKind, ...] = ("work", "judge", "sample")
"""The duties that need the task's input, and so the key if the input is encrypted."""


def list_kinds(task: Task, party: bytes) -> list[DutyKind]:
    """The duties of a party that the task waits for."""
    kind = _DUTY_BY_STAGE[task.stage]
    if kind == "reveal_work":
        kind = task.checking.opening
    elif kind == "work" and task.stage != "lease":
        kind = task.checking.sealing
    can_read = not task.terms.sealed or party in task.keys
    kinds = [kind] if can_read or kind not in _NEEDING_INPUT else []
    if task.rules.heartbeats:
        needs_heartbeats = can_read and task.needs_heartbeats
    else:
        needs_heartbeats = task.stage == "lease" and task.terms.heartbeat_ms > 0
    return [*kinds, "beat"] if needs_heartbeats else kinds


def make_duty(rules: Parameters, now_ms: int, task: Task, kind: DutyKind, me: bytes) -> Duty:
    """The duty of `me` in the task's present stage, at the agreed time `now_ms`."""
    terms = task.terms
    commitment = None
    if kind == "reveal_bid":
        commitment = task.bids[me].commitment
    elif kind in ("reveal_work", "deliver", "reveal_score", "open_sample"):
        commitment = task.works[me].commitment
    elif kind == "open_answer":
        commitment = task.answers[me].seal
    assert task.stage != "queued"
    done = task.works.get(task.executor) if task.executor is not None else None
    is_shown = task.checking.delivers_first
    chosen_ms = compute_default_lease_ms(rules, terms, task.deadline_ms - task.opened_ms)
    may_refuse = task.rules.check_fees and task.checking.reruns
    return Duty(
        kind=kind,
        task=task.id,
        round=task.round,
        phase=task.stage,
        deadline_ms=task.stage_deadline_ms,
        capability=task.capability,
        input=task.input,
        input_bytes=task.input_bytes,
        budget=compute_seat_price(task) or task.quotes.get(me, task.budget),
        deposit=task.deposit,
        commitment=commitment,
        output=(done.output or b"") if is_shown and done else b"",
        output_bytes=done.output_bytes if is_shown and done else 0,
        holders=task.holders,
        beat_ms=task.beats.get(me, task.beat_ms),
        key=task.keys.get(me, b""),
        requester=task.requester,
        lease_ms=terms.lease_ms,
        is_lease_chosen=not task.rules.open_leases and terms.lease_ms == chosen_ms,
        run_ms=extend_lease_ms(task, terms.lease_ms or rules.work_phase_ms, now_ms),
        beat_interval_ms=compute_beat_ms(rules, task),
        check_fee=compute_check_fee(rules, terms, task.budget) if may_refuse else None,
        is_check=me in task.verifiers,
        rules=task.rules,
        items=task.items,
        run_us=terms.run_us or 0,
        check_rate_max=terms.meter.check_rate_max if terms.meter else None,
    )
