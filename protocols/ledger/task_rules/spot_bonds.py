"""Checks that a seller's bond covers the fines of all the sampled tasks that it holds at once.

A sampled task is only partly checked, or only by chance, so a lie must risk a large fine.

`Task.checking` samples either "items" (some of a task's inputs are run again) or "tasks" (some
whole tasks are run again). A seller holds a task from the award until it is graded.
"""

from protocols.ledger.books import Books
from protocols.ledger.sampling import compute_bond_at_risk, compute_spot_fine
from protocols.ledger.task_model import Task
from protocols.ledger.task_stages import CLAIM_PARTS


def can_cover(books: Books, task: Task, seller: bytes, *, is_idle: bool = False) -> bool:
    """Whether the seller's bond covers this task's fine in addition to the fines of the tasks that
    it already holds. With `is_idle`, those other tasks are ignored."""
    if not task.is_sampled or task.checking.draws_workers:
        return True
    if _get_sampling_unit(task) == "tasks":  # `task.bond_min` covers `awards_active_max` of these
        awarded = sum(
            _get_sampling_unit(other) == "tasks" for other in _list_awarded(books, seller)
        )
        free_slots = books.parameters.awards_active_max - awarded
        return is_idle or _count_expected_wins(books, task, seller) < free_slots
    bid = task.bids.get(seller)
    free = books.stake.get(seller, "free")
    if is_idle:
        free += books.stake.get(seller, "locked")
    elif bid and bid.commitment:
        free += task.deposit
    at_risk = compute_bond_at_risk(books.get_parameters(task), task.budget, task.items, free)
    if not is_idle:
        at_risk += sum_at_risk(books, seller) + at_risk * _count_expected_wins(books, task, seller)
    return at_risk <= books.get_standing_bond(seller)


def sum_at_risk(books: Books, seller: bytes) -> int:
    """The most that the fines of the seller's item-sampled tasks could take from its bond."""
    return sum(
        max(0, compute_spot_fine(task.price, task.items) - task.deposit)
        for task in _list_awarded(books, seller)
        if _get_sampling_unit(task) == "items"
    )


def note_award(books: Books, task: Task, winner: bytes) -> None:
    if task.is_sampled:
        awarded = {other.id for other in _list_awarded(books, winner)}
        books.agents[winner].spot_tasks = (*sorted(awarded - {task.id}), task.id)


def _count_expected_wins(books: Books, task: Task, seller: bytes) -> int:
    """For a queued task, how many similar tasks the seller is expected to win in open auctions.
    Inviting it to more than its bond covers would waste those tasks' rounds.
    """
    if task.stage != "queued":
        return 0
    sampled = _get_sampling_unit(task)
    similar = (
        other
        for other in books.list_invitations(seller)
        if other.is_sampled and _get_sampling_unit(other) == sampled
    )
    return sum(CLAIM_PARTS // len(other.invited) for other in similar) // CLAIM_PARTS


def _get_sampling_unit(task: Task) -> str | None:
    return task.checking.get_sampled(task.terms)


def _list_awarded(books: Books, seller: bytes) -> list[Task]:
    tasks = map(books.tasks.get, books.agents[seller].spot_tasks)
    return [
        task
        for task in tasks
        if task and task.executor == seller and not task.checking.draws_workers
    ]
