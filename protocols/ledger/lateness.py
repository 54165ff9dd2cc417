"""Keeps a busy or crashed machine from being fined (the rule `excused_lateness`).

A seller may report a failure for free, so a fine for silence during a run would hit only those who
could not report. Silence stays fined where it can pay: a party that has committed to a bid or a
checked result could reveal it only if that suits it.
"""

from collections.abc import Iterable

from protocols.ledger.books import Books
from protocols.ledger.task_model import COMMIT_STAGES, REVEAL_STAGES, Task
from protocols.ledger.task_stages import last_bidding_ms

EXCUSES_PER_STAGE = 2
"""The fee waivers for one overdue stage: a heartbeat and a result may both be on their way."""
EXCUSES_MAX = 256


def excuse(books: Books, accounts: Iterable[bytes]) -> None:
    """Waive the fee for answers of these accounts that may come after their stage has ended."""
    if books.rules.excused_lateness:
        for account in accounts:
            count = books.excuses.get(account, 0) + EXCUSES_PER_STAGE
            books.excuses[account] = min(count, EXCUSES_MAX)


def use_excuse(books: Books, account: bytes) -> bool:
    """Use up one of the account's fee waivers; False if it has none."""
    count = books.excuses.pop(account, 0)
    if count > 1:
        books.excuses[account] = count - 1
    return count > 0


def get_silence_slash_ppm(books: Books, task: Task) -> int:
    """The share of the deposit that burns if a seller gives no result and has nothing to hide."""
    if task.rules.excused_lateness:
        return 0
    return books.parameters.timeout_slash_ppm


def needs_full_grace_period(books: Books, task: Task) -> bool:
    """Whether an overdue stage stays open for all of `inventory_phase_ms`, because closing it would
    fine somebody. An auction does so only if the task has time for that.

    A committee with no member to spare also waits for heartbeats and deliveries. One member's
    restart cuts all sellers off there, and may be too short to count as an outage.
    """
    if not task.rules.excused_lateness:
        return False
    if task.stage == "bid_reveal":
        return task.due_ms < last_bidding_ms(books, task)
    members = filter(books.committee.is_member, {*task.inventories, *task.waiting})
    has_no_spare_member = len(list(members)) <= books.committee.q
    if task.stage in COMMIT_STAGES:
        return has_no_spare_member and task.stage_deadline_ms < task.result_due_ms
    if task.stage == "delivery":
        if has_no_spare_member:
            return True
        fine, _ = task.checking.compute_withholding(books.parameters, task)
        return fine > 0
    return task.stage in REVEAL_STAGES and task.executor in task.waiting
