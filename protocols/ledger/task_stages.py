"""Moves a task into and out of the queue and its stages, and sets their deadlines.

While a task's auction is open, it reserves (claims) capacity at the invited sellers.
"""

from collections import OrderedDict
from collections.abc import Iterable

from crdt.facts import Phase
from protocols.ledger.books import Books
from protocols.ledger.task_model import Task
from protocols.ledger.task_terms import compute_lease_ms

QUEUE_CHECK_MS = 60_000
"""How often a queued task checks whether any seller can run it; see `room.py`."""

CLAIM_PARTS = 60
"""An open auction reserves the capacity for one task. That reservation is counted as this many
parts, which are divided equally among the invited sellers."""
STALL_PARTS = 4
"""After 1/STALL_PARTS of a bidding phase, an auction stalls: it releases the capacity that it
reserved at the bidders that have already answered. See `room.py`."""


def add_task(books: Books, task: Task) -> None:
    books.tasks[task.id] = task
    enqueue(books, task)


def enqueue(books: Books, task: Task, pause_ms: int = 0) -> None:
    """Put a task at the end of its queue for the next bidding, after a pause if it has one."""
    leave_stage(books, task)
    task.stage = "queued"
    task.stage_deadline_ms = last_bidding_ms(books, task)
    task.queued_ms = books.time_ms + pause_ms
    if pause_ms:
        books.schedule(task, min(task.queued_ms, task.stage_deadline_ms))
    else:
        join_queue(books, task)


def join_queue(books: Books, task: Task) -> None:
    waiting = books.queue.setdefault(task.capability, OrderedDict())
    waiting[task.number] = task
    # A retried task has already waited for its turn.
    if task.rules.waiting_for_room and task.round:
        waiting.move_to_end(task.number, last=False)
    due_ms = (
        books.time_ms + QUEUE_CHECK_MS
        if task.rules.waiting_for_room
        else lone_bidding_ms(books, task)
    )
    books.schedule(task, min(due_ms, task.stage_deadline_ms))


def is_pausing(books: Books, task: Task) -> bool:
    """True for a queued task whose pause is not over."""
    return task.number not in books.queue.get(task.capability, ())


def dequeue(books: Books, task: Task) -> None:
    waiting = books.queue[task.capability]
    del waiting[task.number]
    if not waiting:
        del books.queue[task.capability]


def lone_bidding_ms(books: Books, task: Task) -> int:
    """From this time on a queued task is auctioned even if there is a single bidder."""
    return task.queued_ms + books.get_parameters(task).bid_phase_ms


def last_bidding_ms(books: Books, task: Task) -> int:
    """No agreement begins later than this, so each has its whole lease."""
    lease_ms = compute_lease_ms(books.get_parameters(task), task.terms)
    return task.deadline_ms - lease_ms - task.terms.grace_ms


def enter_stage(
    books: Books, task: Task, stage: Phase, parties: Iterable[bytes], time_ms: int
) -> None:
    """Wait until each party has answered, or for `time_ms` milliseconds of agreed time."""
    leave_stage(books, task)
    task.stage = stage
    task.stage_deadline_ms = books.time_ms + time_ms
    books.await_parties(task, parties)
    due_ms = task.stage_deadline_ms
    if stage in ("bid_commit", "bid_reveal"):
        begin_bidding(books, task)
        if task.rules.waiting_for_room and not task.stalled_by:
            due_ms = books.time_ms + max(1, time_ms // STALL_PARTS)
        due_ms = min(due_ms, last_bidding_ms(books, task))
    books.schedule(task, due_ms)
    books.touch(task)


def stall(books: Books, task: Task) -> None:
    """Release the capacity that a slow auction reserved at the bidders that have answered."""
    _end_bidding(books, task)
    task.stalled_by = tuple(task.waiting)
    begin_bidding(books, task)
    books.schedule(task, min(task.stage_deadline_ms, last_bidding_ms(books, task)))


def begin_bidding(books: Books, task: Task) -> None:
    books.bidding[task.number] = task
    invited = tuple(task.invited)
    claimed = (task.stalled_by or invited) if task.rules.waiting_for_room else ()
    books.auction_sellers[task.number] = (invited, claimed)
    for key in invited:
        books.invited.setdefault(key, {})[task.number] = task
    for key in claimed:
        claims = books.claims.setdefault(key, {})
        claims[task.capability] = claims.get(task.capability, 0) + CLAIM_PARTS // len(invited)
    books.changed.update(claimed)


def _end_bidding(books: Books, task: Task) -> None:
    del books.bidding[task.number]
    invited, claimed = books.auction_sellers.pop(task.number)
    for key in invited:
        del books.invited[key][task.number]
    for key in claimed:
        claims = books.claims[key]
        claims[task.capability] -= CLAIM_PARTS // len(invited)
        if not claims[task.capability]:
            del claims[task.capability]
    books.changed.update(claimed)


def leave_stage(books: Books, task: Task) -> None:
    """Take the task out of its present stage: out of the queue or auction, and waiting for
    nobody."""
    if task.stage == "queued" and task.number in books.queue.get(task.capability, ()):
        dequeue(books, task)
    books.forget_parties(task)
    if task.number in books.bidding:
        _end_bidding(books, task)
    if task.executor is not None:  # its agreement may have ended
        books.changed.add(task.executor)


def set_overdue(books: Books, task: Task) -> None:
    """Mark the stage as past its deadline. Members then report which of the awaited operations
    they have received but not yet ordered."""
    books.mark_overdue(task)
    due_ms = books.time_ms + books.parameters.inventory_phase_ms
    if task.stage in ("bid_commit", "bid_reveal"):
        due_ms = min(due_ms, last_bidding_ms(books, task))
    books.schedule(task, due_ms)


def remove_task(books: Books, task: Task) -> None:
    leave_stage(books, task)
    del books.tasks[task.id]
