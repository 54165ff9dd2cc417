"""Retries after passing failures: from version 2 on a task waits for a service that is away.

Agents often share a service: while it is away all of them fail, and without a pause a task would
use up its rounds within a second. So the next round waits, each time longer. Agents that reported
their service as away are asked again once nobody else is left.
"""

from protocols.economy.books import Books
from protocols.economy.model import Task

AWAY = ("blob", "refused", "unreachable")
"""Failures that say: the input, a place in the queue, or the service is not to be had just now."""
PAUSE_MS = 1_000
GROWTH = 8
"""1, 8, 64 seconds: with `rounds_max` 4 a task outlasts what is away for a minute."""


def note_failure(books: Books, task: Task, party: bytes, reason: str) -> None:
    """The executor, or a verifier, gave no result for this reason."""
    if not books.rules.paused_retries:
        return
    others = {key for key in task.away if key != party}
    task.away = tuple(sorted(others | {party} if reason in AWAY else others))


def end_round(books: Books, task: Task, failed: bytes | None) -> int:
    """How long the task waits after a round without a result: 0 unless somebody's service was away,
    and at most half of the time that is left. Who `failed` otherwise is not asked again."""
    silent = {key for key, work in task.works.items() if work.commitment is None}
    is_away = not silent.isdisjoint(task.away)
    if failed not in silent:
        task.away = tuple(key for key in task.away if key != failed)
    if not is_away:
        return 0
    pause_ms: int = PAUSE_MS * GROWTH ** (task.failures - 1)
    return max(0, min(pause_ms, (books.last_bidding_ms(task) - books.time_ms) // 2))


def list_askable(books: Books, task: Task) -> list[bytes]:
    """Agents that may work on the task and have not failed it; or else those that were away."""
    workers = books.list_workers(task)
    left = [key for key in workers if key not in task.excluded]
    return left or [key for key in workers if key in task.away]
