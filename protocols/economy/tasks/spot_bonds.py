"""An executor's bond covers the fines of all spot-checked tasks that it holds at once."""

from protocols.economy.books import Books
from protocols.economy.model import Task
from protocols.economy.sampling import compute_bond_at_risk, compute_spot_fine


def can_cover(books: Books, task: Task, key: bytes, *, is_idle: bool = False) -> bool:
    """Whether the agent's bond would cover this task's fine beside those that it risks already; or,
    with `is_idle`, once its other agreements have ended."""
    if not task.is_spot or task.is_checked_by_workers:
        return True
    bid = task.bids.get(key)
    free = books.stake.get(key, "free") + (task.deposit if bid and bid.commitment else 0)
    if is_idle:
        free = books.stake.get(key, "free") + books.stake.get(key, "locked")
    added = compute_bond_at_risk(books.parameters, task.budget, task.items, free)
    return (0 if is_idle else sum_at_risk(books, key)) + added <= books.get_standing_bond(key)


def sum_at_risk(books: Books, key: bytes) -> int:
    """The credits of the agent's bond that the fines of its agreements could take."""
    return sum(
        max(0, compute_spot_fine(task.price, task.items) - task.deposit)
        for task in _list_held(books, key)
    )


def note_award(books: Books, task: Task, winner: bytes) -> None:
    if task.is_spot:
        held = {each.id for each in _list_held(books, winner)}
        books.agents[winner].spot_tasks = (*sorted(held - {task.id}), task.id)


def _list_held(books: Books, key: bytes) -> list[Task]:
    tasks = map(books.tasks.get, books.agents[key].spot_tasks)
    return [
        task for task in tasks if task and task.executor == key and not task.is_checked_by_workers
    ]
