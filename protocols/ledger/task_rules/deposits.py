"""Adjusts bidders' deposits when a task is awarded, from version 5 of the rules on.

Every bid locks a small flat deposit. At the award, the winner's becomes a share of the price, and
bidders that did not reveal their bids are fined.
"""

from crdt.facts import COMMON, Move
from protocols.ledger.amounts import Part, compute_moves, compute_share
from protocols.ledger.books import Books
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.slashing import compute_fine_moves
from protocols.ledger.task_rules.spot_bonds import note_award


def burn_unopened(task: Task, silent: tuple[bytes, ...], price: int) -> tuple[Move, ...]:
    """Burn the deposits of the `silent` bidders. From version 8 on they lose at most the awarded
    `price`, which is 0 without a winner: the flat deposit can be many times a short task's."""
    burned = min(task.deposit, price) if task.rules.excused_lateness else task.deposit
    parts: list[Part] = []
    for key in silent:
        parts.append((key, "locked", COMMON, "burned", burned))
        parts.append((key, "locked", key, "free", task.deposit - burned))
    return compute_moves(*parts)


def fine_unopened(
    books: Books, task: Task, silent: tuple[bytes, ...], bid: int
) -> tuple[Move, ...]:
    """Fine the `silent` bidders, so that an unrevealed bid costs as much as the winning `bid`,
    deposit included. The deposit alone would not deter sybils where prices are far above it. The
    cost is capped at `bond_min`, which is all that a sybil has at stake; that also bounds the loss
    of a node that crashes in this phase.
    """
    fine = max(0, min(bid, books.parameters.bond_min) - task.deposit)
    return tuple(move for key in silent for move in compute_fine_moves(books, key, fine))


def adjust_deposit(books: Books, task: Task, winner: bytes) -> tuple[Move, ...]:
    """Change the winner's deposit to a share of the price, limited by the credits that it has
    free."""
    note_award(books, task, winner)
    locked, free = task.deposit, books.stake.get(winner, "free")
    task.deposit = min(compute_share(task.price, books.parameters.deposit_ppm), locked + free)
    if task.deposit < locked:
        return compute_moves((winner, "locked", winner, "free", locked - task.deposit))
    return compute_moves((winner, "free", winner, "locked", task.deposit - locked))
