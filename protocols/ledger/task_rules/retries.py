"""Exponential backoff for tasks whose sellers report a transient failure, from version 2 of the
rules on.

Sellers often share a service. While it is unreachable ("away") all of them fail, and without a
pause a task would use up its rounds (attempts) within a second. So each further round waits longer.
Sellers that reported such a failure are asked again once nobody else is left.
"""

from protocols.ledger.books import Books
from protocols.ledger.eligibility import list_workers
from protocols.ledger.task_model import Task
from protocols.ledger.task_stages import last_bidding_ms

AWAY = ("blob", "refused", "unreachable")
"""The transient failures: the input, a slot in the queue, or the service is unavailable."""
PAUSE_MS = 1_000
GROWTH = 8
"""Pauses of 1, 8 and 64 seconds: with `rounds_max` 4, a task outlasts an outage of a minute."""


def note_failure(books: Books, task: Task, party: bytes, reason: str) -> None:
    """Record in `task.away` whether a seller's or checker's failure is transient."""
    if not books.rules.paused_retries:
        return
    unreachable = {key for key in task.away if key != party}
    if reason in AWAY:
        unreachable.add(party)
    task.away = tuple(sorted(unreachable))


def end_round(books: Books, task: Task, failed: bytes | None) -> int:
    """Return the pause before the next round, after a round without a result. The pause is 0 unless
    a failure was transient, and at most half of the remaining time. If the seller `failed` without
    reporting a failure, it is also removed from `task.away`, so it is not asked again."""
    silent = {key for key, work in task.works.items() if work.commitment is None}
    is_away = not silent.isdisjoint(task.away)
    if failed not in silent:
        task.away = tuple(key for key in task.away if key != failed)
    if not is_away:
        return 0
    pause_ms: int = PAUSE_MS * GROWTH ** (task.failures - 1)
    return max(0, min(pause_ms, (last_bidding_ms(books, task) - books.time_ms) // 2))


def list_askable(books: Books, task: Task) -> list[bytes]:
    """The sellers that may run the task and have not failed it. If there are none, the sellers
    whose failure was transient."""
    workers = list_workers(books, task)
    remaining = [key for key in workers if key not in task.excluded]
    return remaining or [key for key in workers if key in task.away]
