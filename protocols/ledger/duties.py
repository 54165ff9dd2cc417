"""Derives duties from a task's stage. A duty is an action that the task awaits from one account
(bid, run, reveal and so on), with the data needed to perform it.
"""

from dataclasses import dataclass, field
from typing import Literal

from crdt.facts import Phase
from protocols.genesis import Parameters
from protocols.ledger.named_rules import Rules, get_rules
from protocols.ledger.semantics import FIRST
from protocols.ledger.task_model import Stage, Task, compute_seat_price
from protocols.ledger.task_terms import (
    compute_beat_ms,
    compute_check_fee,
    compute_default_lease_ms,
    extend_lease_ms,
)

DutyKind = Literal[
    "bid",
    "reveal_bid",
    "work",
    "beat",
    "reveal_work",
    "deliver",
    "judge",
    "reveal_score",
    "accept",
    "answer",
    "open_answer",
    "ask",
    "inventory",
    "sample",
    "open_sample",
]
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


@dataclass(frozen=True, slots=True)
class Duty:
    """An action that a task awaits from one account now, with the data for it. By `kind`:

    - bid: commit to a bid, or pass. A bid locks `deposit`; `budget` is at most the seller's quote.
    - reveal_bid, reveal_work, reveal_score: reveal the value behind `commitment`.
    - work: run the capability, then commit to the result or report a failure.
    - beat: report progress before the agreed time `deadline_ms`.
    - deliver: reveal the result, with receipts of f+1 members that hold it.
    - judge: score `output`, then commit to the score.
    - accept: as the buyer, optionally say what the output is worth.
    - answer, open_answer: run the capability for `budget` credits and commit to the answers; reveal
      them.
    - ask: as the buyer, optionally have more sellers vote.
    - inventory: as a member, list the accounts whose operations for the overdue `phase` you hold.
    - sample, open_sample: run a sample of the items, or the disputed ones, and commit to the
      results; reveal them.
    """

    kind: DutyKind
    task: bytes
    round: int
    phase: Phase
    deadline_ms: int
    capability: bytes
    input: bytes
    input_bytes: int
    budget: int
    deposit: int
    commitment: bytes | None = None
    output: bytes = b""
    output_bytes: int = 0
    holders: tuple[bytes, ...] = ()
    """The seller's output and who holds it, for judges and the buyer."""
    beat_ms: int = 0
    """For a "beat" duty: the agreed time of the account's last heartbeat."""
    key: bytes = b""
    """The key to an encrypted input, in a box for `identity.sealing.open_box`."""
    requester: bytes = b""
    lease_ms: int = 0
    """The time allowed for a run, from the task's terms; 0 means the network's default."""
    is_lease_chosen: bool = False
    """True if `lease_ms` is the default that the buyer's node derived from the deadline. Such a
    lease does not raise the seller's price."""
    run_ms: int = 0
    """For a "bid" duty: how long the winner would have for its run."""
    beat_interval_ms: int = 0
    """For a "beat" duty: the longest time allowed between two heartbeats."""
    check_fee: int | None = None
    """The fee for checking the task, if a checker may decline that; else None."""
    is_check: bool = False
    """For a "work" duty: true if the account runs the task as a checker."""
    rules: Rules[bool] = field(default=get_rules(FIRST), repr=False)
    items: int = 1
    """The number of inputs; a task with more than one is a pack."""
    run_us: int = 0
    """The run time of one item, if the task states it."""
    check_rate_max: int | None = None
    """The most that a checker gets for a second, in millionths of a credit."""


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
