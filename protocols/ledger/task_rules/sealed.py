"""Tasks with encrypted ("sealed") inputs, which sellers read with a key that the buyer gives them.

From version 3 of the rules on. The buyer is responsible for the key. If it is late or wrong, the
seller (`executor`) must lose nothing, and the buyer must gain nothing:

- If a seller or checker stays silent and has no key, the buyer is at fault. The seller gets its
  whole price, and whatever the buyer would save burns.
- A seller or checker that has a key may report the input as `unreadable`. Nobody can verify that,
  so a seller that reports it is neither graded nor paid.
- If more than f members report it, or most of a panel, an honest one is among them (f members may
  be faulty). Then the buyer is at fault and pays.
- Results are revealed only once enough of them are committed to reach agreement.
"""

from crdt.facts import COMMON, KeyGiven, KeyWithheld
from protocols.ledger.amounts import Part, compute_moves
from protocols.ledger.books import Books
from protocols.ledger.operations.tasks import TaskKey
from protocols.ledger.refused import OperationRefused
from protocols.ledger.task_model import COMMIT_STAGES, Task
from protocols.ledger.task_rules import metering
from protocols.ledger.task_rules.bidding import begin_lease, find_round
from protocols.ledger.task_rules.checks import reschedule
from protocols.ledger.task_rules.endings import end_task
from protocols.ledger.task_terms import (
    compute_bonus,
    compute_check_fee,
    compute_check_ms,
    compute_key_ms,
    compute_lease_ms,
)

UNREADABLE = "unreadable"
"""The failure reason of a seller or checker whose key does not decrypt the input."""
OPENS_NOTHING = b""
"""The value in `Task.keys` for a party that reported UNREADABLE."""


def give_key(books: Books, signer: bytes, item: TaskKey) -> None:
    """Record the key that the buyer gives to one seller or checker. Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    if signer != task.requester:
        raise OperationRefused("not_requester")
    if not task.terms.sealed:
        raise OperationRefused("not_sealed")
    if task.stage not in COMMIT_STAGES or item.reader not in task.waiting:
        raise OperationRefused("needs_no_key")
    if item.reader in task.keys:
        raise OperationRefused("key_given")
    parameters = books.get_parameters(task)
    terms = task.terms
    key_timeout_ms = compute_key_ms(parameters, terms)
    begun_ms = task.awarded_ms
    if task.stage != "lease" and task.rules.heartbeats:
        begun_ms = task.beats[item.reader] - key_timeout_ms
    elif task.stage != "lease":
        begun_ms = task.stage_deadline_ms - compute_check_ms(parameters, task)
    # Only a stage's own deadline stands still in an outage.
    if books.time_ms > begun_ms + key_timeout_ms and not books.rules.paused_deadlines:
        raise OperationRefused("too_late")  # the reader would have too little time left
    task.keys[item.reader] = item.box
    if task.stage == "lease":
        begin_lease(books, task, item.reader, compute_lease_ms(parameters, terms) - key_timeout_ms)
    elif task.rules.heartbeats:
        task.beats[item.reader] = books.time_ms
        reschedule(books, task)
    books.emit(
        KeyGiven(
            task=task.id,
            round=task.round,
            reader=item.reader,
            deadline_ms=task.lease_ms if task.stage == "lease" else task.result_due_ms,
        )
    )


def note_unreadable(task: Task, party: bytes, reason: str) -> None:
    """Mark the party's key as useless if its failure `reason` is UNREADABLE."""
    if reason == UNREADABLE and party in task.keys:
        task.keys[party] = OPENS_NOTHING


def is_unreadable(task: Task, party: bytes | None) -> bool:
    """True if the party has reported that its key does not decrypt the input."""
    return party is not None and task.keys.get(party) == OPENS_NOTHING


def end_withheld(books: Books, task: Task) -> bool:
    """End a task whose buyer withheld a working key; return False for any other task. Checkers and
    judges that committed to a result are paid. The others' fees and the bonus burn: the buyer may
    have seen the result, and must not get it for less.
    """
    if not task.terms.sealed or not _is_withheld(books, task):
        return False
    executor = task.executor
    assert executor is not None
    parameters = books.get_parameters(task)
    fee = compute_check_fee(parameters, task.terms, task.budget)
    committed = [key for key in task.verifiers if (work := task.works.get(key)) and work.commitment]
    parts: list[Part] = [(task.requester, "escrow", executor, "free", task.price)]
    task.escrow -= task.price
    parts += metering.pay_checkers(books, task, committed, fee)
    unearned_fees = fee * (len(task.verifiers) - len(committed))
    burned = compute_bonus(parameters, task.terms, task.price) + unearned_fees
    if task.is_metered:
        burned = min(burned, task.escrow)
    parts.append((task.requester, "escrow", COMMON, "burned", burned))
    parts.append((executor, "locked", executor, "free", task.deposit))
    books.agents[executor].active -= 1
    task.escrow -= burned
    moves = compute_moves(*parts)
    books.emit(
        KeyWithheld(task=task.id, round=task.round, executor=executor, paid=task.price, moves=moves)
    )
    refund: Part = (task.requester, "escrow", task.requester, "free", task.escrow)
    end_task(books, task, "failed", compute_moves(refund))
    return True


def may_agree(books: Books, task: Task) -> bool:
    """Whether enough results are committed for a decision to be possible."""
    return task.checking.can_decide(books, task)


def _is_withheld(books: Books, task: Task) -> bool:
    if any(party not in task.keys for party in task.waiting):
        return True
    unable_to_read = [key for key in task.verifiers if is_unreadable(task, key)]
    if task.checking.is_scored:
        return len(unable_to_read) > task.terms.panel // 2
    return sum(map(books.committee.is_member, unable_to_read)) > books.committee.f
