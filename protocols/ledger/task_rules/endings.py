"""Ends tasks, and pays out bonus pools.

A buyer may fund a pool for a group of tasks. When the last has ended, the pool is split among the
sellers whose results were graded excellent.
"""

from collections.abc import Sequence

from msgspec import UNSET

from crdt.facts import Move, PoolOpened, PoolSplit, TaskEnded
from protocols.ledger.amounts import Part, compute_moves
from protocols.ledger.books import Books
from protocols.ledger.task_model import Pool, Task, TaskOutcome
from protocols.ledger.task_stages import remove_task


def open_pool(books: Books, requester: bytes, amount: int, tasks: Sequence[bytes]) -> None:
    """Put `amount` into escrow as a bonus pool for the newly opened `tasks`."""
    pool = Pool(id=tasks[0], requester=requester, amount=amount, open=len(tasks))
    books.pools[pool.id] = pool
    for id_ in tasks:
        books.tasks[id_].pool = pool.id
    books.emit(
        PoolOpened(
            pool=pool.id,
            requester=requester,
            amount=amount,
            tasks=tuple(tasks),
            moves=compute_moves((requester, "free", requester, "escrow", amount)),
        )
    )


def end_task(
    books: Books,
    task: Task,
    outcome: TaskOutcome,
    moves: tuple[Move, ...],
    *,
    output: bytes | None = None,
    winner: bytes | None = None,
    deserted: bool = False,
) -> None:
    """Record a task's end and remove it. `winner` is its seller, if the result was excellent."""
    moves += compute_moves((task.requester, "escrow", task.requester, "free", task.key_fees))
    books.emit(
        TaskEnded(
            task=task.id, outcome=outcome, output=output, deserted=deserted or UNSET, moves=moves
        )
    )
    remove_task(books, task)
    if task.pool is None:
        return
    pool = books.pools[task.pool]
    pool.open -= 1
    if winner is not None:
        pool.winners = (*pool.winners, winner)
    if not pool.open:
        _split_pool(books, pool)


def _split_pool(books: Books, pool: Pool) -> None:
    del books.pools[pool.id]
    share = pool.amount // len(pool.winners) if pool.winners else 0
    refund = pool.amount - share * len(pool.winners)
    parts: list[Part] = [
        (pool.requester, "escrow", winner, "free", share) for winner in pool.winners
    ]
    parts.append((pool.requester, "escrow", pool.requester, "free", refund))
    books.emit(
        PoolSplit(
            pool=pool.id,
            requester=pool.requester,
            share=share,
            winners=pool.winners,
            moves=compute_moves(*parts),
        )
    )
