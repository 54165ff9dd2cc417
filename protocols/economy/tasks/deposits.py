"""What an award does to bidders' credits from version 5 on, where no deposit follows the budget."""

from crdt.facts import Move
from protocols.economy.books import Books, compute_moves
from protocols.economy.model import Task, compute_share
from protocols.economy.tasks.slashing import compute_fine_moves
from protocols.economy.tasks.spot_bonds import note_award


def fine_unopened(
    books: Books, task: Task, silent: tuple[bytes, ...], bid: int
) -> tuple[Move, ...]:
    """A bid that stays closed costs as much as the winning `bid`, its deposit included: that alone
    deters no sybil where prices are far above it. The least bond is all that a sybil has at stake,
    and it bounds what a node loses that stops in this phase."""
    due = max(0, min(bid, books.parameters.bond_min) - task.deposit)
    return tuple(move for key in silent for move in compute_fine_moves(books, key, due))


def adjust_deposit(books: Books, task: Task, winner: bytes) -> tuple[Move, ...]:
    """Turn the winner's bid deposit into a share of the price, as far as its free credits go."""
    note_award(books, task, winner)
    locked, free = task.deposit, books.stake.get(winner, "free")
    task.deposit = min(compute_share(task.price, books.parameters.deposit_ppm), locked + free)
    if task.deposit < locked:
        return compute_moves((winner, "locked", winner, "free", locked - task.deposit))
    return compute_moves((winner, "free", winner, "locked", task.deposit - locked))
