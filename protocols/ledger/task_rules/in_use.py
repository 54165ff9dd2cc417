"""Counts the memory, cores and GPUs that a seller's runs take, from version 5 of the rules on.

A task may state such "needs". It then waits in the queue until a seller has those resources free;
the wait does not use up any of the task's attempts.
"""

from crdt.facts.resources import Needs, is_within, subtract
from protocols.ledger.books import Books
from protocols.ledger.task_model import COMMIT_STAGES, Task
from protocols.ledger.task_stages import CLAIM_PARTS

OVERTAKEN_MS = 60_000
"""A task that has waited this long may be awarded to a seller whose resources are still taken by
smaller runs, so that small tasks cannot starve it."""


def has_free(books: Books, task: Task, key: bytes) -> bool:
    """Whether the seller has the task's needs free, beside its runs and checks. For a queued task,
    each open auction that invited the seller also counts, with its needs divided by the number of
    invited sellers."""
    needs = task.terms.needs
    resources = books.agents[key].resources
    if not needs:
        return True
    if resources is None or not resources.meets(needs):
        return False
    runs = (run for run in books.list_waiting(key) if run.stage in COMMIT_STAGES)
    running_needs = [run.terms.needs for run in runs if run.terms.needs]
    available = resources.amounts
    for other in running_needs:
        available = subtract(available, other.amounts)
    if not is_within(needs.amounts, available) and not _may_queue(
        books, task, needs, running_needs, min(available)
    ):
        return False
    if task.stage != "queued":
        return True
    claimed = _sum_claims(books, key)
    by_resource = zip(needs.amounts, claimed, available, strict=True)
    return all(claim < free * CLAIM_PARTS for need, claim, free in by_resource if need and claim)


def has_waited_too_long(books: Books, task: Task) -> bool:
    """Whether the task has needs, and is old enough to queue at a busy seller."""
    return bool(task.terms.needs) and books.time_ms >= task.opened_ms + OVERTAKEN_MS


def _may_queue(
    books: Books, task: Task, needs: Needs, running_needs: list[Needs], least_available: int
) -> bool:
    """Whether a large task may be awarded to a busy seller, where it waits its turn. This is
    allowed once the task has waited OVERTAKEN_MS, if none of the seller's runs is as large and the
    seller is not overbooked. Otherwise small tasks would take each resource as it becomes free."""
    is_largest = not any(is_within(needs.amounts, other.amounts) for other in running_needs)
    return is_largest and least_available >= 0 and has_waited_too_long(books, task)


def _sum_claims(books: Books, key: bytes) -> list[int]:
    """The memory, cores and GPUs that open auctions reserve at the seller, multiplied by
    `CLAIM_PARTS`."""
    claimed = [0, 0, 0]
    for task in books.list_invitations(key):
        if task.terms.needs and key in (task.stalled_by or task.invited):
            for kind, amount in enumerate(task.terms.needs.amounts):
                claimed[kind] += amount * (CLAIM_PARTS // len(task.invited))
    return claimed
