"""Which agents have room for a task, from version 5 of the rules on.

Each bid says how many runs of its capability the agent holds at once: its slots. The committee
counts the runs that it waits for, checks included, and awards nothing beyond the slots. While every
agent is busy a task stays in the queue, and that costs it no round.
"""

from collections.abc import Iterable
from typing import Literal

from crdt.reputation import compute_weight
from protocols.auction.commit_reveal import compute_draw
from protocols.economy.books import Books
from protocols.economy.model import Task
from protocols.economy.tasks.retries import list_askable
from protocols.economy.tasks.spot_bonds import can_cover
from protocols.genesis import PPM

DRAWN_PARTS = 3
"""A bid's weight has so many parts of chance for one part of reputation."""
BUSY_PAUSE_MS = 100
"""A task whose bidders were busy waits this long times the square of its round: its rounds then
last for days."""


def choose_bidders(books: Books, task: Task) -> list[bytes] | Literal["blocked", "full"]:
    """The agents to invite for a queued task now. full: no agent has room beyond the tasks that
    take bids, so the queue keeps its order. blocked: a task behind this one may find room."""
    if not list_undeclined(books, task):
        task.declined = ()
    agents = list_undeclined(books, task)
    rooms = {key: count_room(books, key, task.capability) for key in agents}
    rooms |= {key: 0 for key in agents if not can_cover(books, task, key)}
    if not any(rooms.values()):
        sellers = books.list_eligible(task.capability, b"", None)
        has_room = any(count_room(books, key, task.capability) for key in sellers)
        return "blocked" if has_room or not agents else "full"
    bidding = sum(other.capability == task.capability for other in books.bidding.values())
    if bidding >= min(sum(rooms.values()), books.parameters.awards_active_max):
        return "full"
    return [key for key in agents if rooms[key]]


def count_room(books: Books, key: bytes, capability: bytes) -> int:
    """How many more tasks of the capability the agent may be awarded now."""
    agent = books.agents[key]
    if agent.paused:
        return 0
    free = _get_slots(books, key, capability) - books.count_runs(key, capability)
    return max(0, min(free, books.parameters.awards_active_max - agent.active))


def count_waves(books: Books, key: bytes, capability: bytes) -> int:
    """How many times over the agent's slots are full."""
    return books.count_runs(key, capability) // _get_slots(books, key, capability)


def draw_weight(books: Books, task: Task, key: bytes) -> int:
    """The weight of an agent's bid in the present round. By reputation alone, the best-known agent
    would win every tie, and a newcomer would never earn a reputation."""
    subject = task.id + task.round.to_bytes(2)
    chance_ppm = int.from_bytes(compute_draw(b"weight", subject, key)[:8]) * PPM >> 64
    parts = books.reputation.score_ppm(key) + DRAWN_PARTS * chance_ppm
    return compute_weight(parts // (1 + DRAWN_PARTS))


def list_undeclined(books: Books, task: Task) -> list[bytes]:
    """Agents that are there, may work on the task, and have not declined it."""
    return [
        key
        for key in list_askable(books, task)
        if key not in task.declined and not books.agents[key].paused
    ]


def note_declined(task: Task, busy: Iterable[bytes]) -> None:
    """A round ended without an award: every invited agent but the `busy` ones declined."""
    task.declined = tuple(sorted({*task.declined, *task.invited}.difference(busy)))


def compute_busy_pause_ms(task: Task) -> int:
    """The pause before an agent that said it is busy is asked again."""
    is_busy = any(bid.is_busy for bid in task.bids.values())
    return BUSY_PAUSE_MS * task.round**2 if is_busy else 0


def is_anybody_there(books: Books, task: Task) -> bool:
    return any(not books.agents[key].paused for key in list_askable(books, task))


def _get_slots(books: Books, key: bytes, capability: bytes) -> int:
    return books.agents[key].slots.get(capability, books.parameters.awards_active_max)
