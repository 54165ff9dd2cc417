"""Predicts a task's price and risk of failure from the buyer's own recent tasks.

Other buyers' tasks are ignored: anybody can make its own tasks fail, or pay itself any price.
"""

from collections.abc import Iterable, Sequence

from crdt.tasks import TaskRow, find_failure_code
from econode.formats import failure_codes
from protocols.agents.strategies import KIB
from protocols.ledger.checking import WAYS

REMEMBERED = 10
"""The number of recent tasks of each capability that count."""
REMEMBERED_MS = 24 * 3_600_000
"""Older tasks are forgotten, so that a way of checking which gave bad results is tried again."""
UNSURE_PERCENT = 50


def select_recent(rows: Iterable[TaskRow], capability: bytes, now_ms: int) -> list[TaskRow]:
    """The capability's last settled or failed tasks, the newest first. Those with a rejected input
    are left out, since they predict nothing.
    """
    found = [
        row
        for row in rows
        if row.capability == capability
        and row.state in ("settled", "failed")
        and find_failure_code(row) != failure_codes.INPUT_REJECTED
        and (row.ended_ms or 0) > now_ms - REMEMBERED_MS
    ]
    return sorted(found, key=lambda row: (-(row.ended_ms or 0), row.task))[:REMEMBERED]


def is_unwanted(row: TaskRow) -> bool:
    """Whether the task failed because too few sellers took it."""
    return row.state == "failed" and row.winner is None


def is_unrepeatable(row: TaskRow) -> bool:
    """Whether the task failed because its checkers did not get the same result."""
    return row.state == "failed" and WAYS[row.verification].reruns and bool(row.verifiers)


def deserves_another(row: TaskRow) -> bool:
    """Whether the task failed in a way that other terms may avoid."""
    is_rejected = find_failure_code(row) == failure_codes.INPUT_REJECTED
    return not is_rejected and (is_unwanted(row) or is_unrepeatable(row))


def count_bad(rows: Iterable[TaskRow], budget: int) -> tuple[int, int]:
    """Return (tasks that ended badly, all tasks). A task that found no seller is left out if its
    budget was below `budget`, since the higher budget may find one.
    """
    counted = [row for row in rows if not (is_unwanted(row) and row.budget < budget * row.items)]
    return sum(map(_is_bad, counted)), len(counted)


def expect_price(rows: Sequence[TaskRow], input_bytes: int) -> int | None:
    """The highest recent price of one run. For a larger input than any recent one it is scaled up,
    since sellers may ask a price for each KiB.
    """
    size = _count_kib(input_bytes)
    awards = [
        (_count_kib(row.item_bytes), row.price // row.items)
        for row in rows
        if row.price is not None and row.state == "settled"
    ]
    if not awards:
        return None
    known = min(size, max(kib for kib, _ in awards))
    return max(price for kib, price in awards if kib >= known) * size // known


def _is_bad(row: TaskRow) -> bool:
    if row.state == "failed":
        return True
    if WAYS[row.verification].is_voted:
        return (row.score or 0) <= UNSURE_PERCENT
    return not WAYS[row.verification].reruns and row.grade == "poor"


def _count_kib(size_bytes: int) -> int:
    return max(1, -(-size_bytes // KIB))
