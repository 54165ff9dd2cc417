"""Chooses the committee for a buyer's next tasks, and the credits to move there and back.

The network starts with one founding committee (`main`). A grown committee is a further one, formed
under load. Each has its own ledger, so a buyer sends credits there in lump sums. `grown` is the
state of a grown committee.
"""

from collections.abc import Sequence
from dataclasses import dataclass

from crdt.facts import TaskTerms, Verification
from protocols.ledger import eligibility
from protocols.ledger.availability import count_awards_max
from protocols.ledger.growth.consent import GrowthConsent, compute_reserve, has_joined, sum_credits
from protocols.ledger.growth.load import count_waiting
from protocols.ledger.state import EconomyState

LUMP_SUM_TASKS = 128
"""A lump sum pays for this many tasks, or for twice the sellers' slots if that is more."""
LOW_PARTS = 4
"""The next lump sum is sent when less than 1/LOW_PARTS of one is left unspent."""
IDLE_MS = 10_000
"""The unspent credits return after this time without a task in their committee."""


@dataclass(frozen=True, slots=True)
class Queue:
    """A committee's queue: its open `tasks`, how many of them are `waiting`, and how many tasks its
    sellers can hold at once (`slots`).
    """

    committee: bytes
    tasks: int
    waiting: int
    slots: int


def read_queue(
    state: EconomyState, buyer: bytes, capability: bytes, verification: Verification
) -> Queue:
    """A committee's queue for one capability; it has no slots where nobody offers that."""
    books = state.books
    default_slots = state.parameters.awards_active_max
    slots = sum(
        min(books.agents[key].slots.get(capability, default_slots), count_awards_max(books, key))
        for key in eligibility.list_eligible(books, capability, buyer, verification)
        if not books.agents[key].paused
    )
    return Queue(state.committee.id, len(books.tasks), count_waiting(state), slots)


def has_verifiers(state: EconomyState, buyer: bytes, capability: bytes, items: int = 0) -> bool:
    """Whether enough members offer a capability to check its results by running it again. If
    `items` is set, they must be able to run a task with that many inputs.
    """
    terms = TaskTerms(items=items) if items else TaskTerms()
    return eligibility.has_verifiers(state.books, capability, buyer, terms)


def choose_queue(
    consent: GrowthConsent, main: Queue, grown_queues: Sequence[Queue], count: int
) -> tuple[Queue, int]:
    """The committee for the first of `count` tasks, and how many of the tasks it gets.

    The founding committee gets them while it has a free slot and its queue is not long, so a small
    job moves no credits. Otherwise the committee with the shortest queue gets them; among equal
    queues, the one with the most free slots.
    """
    if not grown_queues:
        return main, count
    best = main
    if main.tasks >= main.slots or main.waiting >= consent.queue_tasks:
        queues = (main, *grown_queues)
        best = min(
            queues, key=lambda queue: (not queue.slots, queue.waiting, queue.tasks - queue.slots)
        )
    return best, min(count, max(best.slots - best.tasks, best.slots // 2, 1))


def count_spendable(consent: GrowthConsent, grown: EconomyState) -> int:
    """The credits that a buyer can spend in a grown committee: its free credits there, less one
    operation's fee and, if it also sells there, the credits that it keeps for selling.
    """
    reserve = 0
    if has_joined(consent.me, grown):
        _bond, reserve = consent.compute_bond_and_free(grown.parameters)
    return max(0, grown.stake.get(consent.me, "free") - reserve - grown.parameters.operation_fee)


def needs_top_up(consent: GrowthConsent, grown: EconomyState, queue: Queue, cost_max: int) -> bool:
    """Whether a buyer of tasks that cost up to `cost_max` each should send a further sum."""
    return count_spendable(consent, grown) < _count_lump_sum_tasks(queue) * cost_max // LOW_PARTS


def compute_lump_sum(
    consent: GrowthConsent,
    main: EconomyState,
    grown: EconomyState,
    queue: Queue,
    cost_max: int,
    committees: int,
    allowance: int,
) -> int:
    """The credits to send to one of the grown `committees` for tasks of up to `cost_max` each.

    Each committee gets at most an equal share of the owner's limit, and of the free credits.
    `allowance` is the unused part of that limit. The result is 0 if the sum would add little to the
    credits already there, since small transfers are not worth their fees.
    """
    me = consent.me
    parameters = main.parameters
    amount = min(
        _count_lump_sum_tasks(queue) * cost_max,
        consent.credits_max // committees - sum_credits(me, grown),
        (main.stake.get(me, "free") - compute_reserve(parameters)) // (committees + 1),
        allowance,
    )
    in_use = count_spendable(consent, grown) + grown.stake.get(me, "escrow")
    amount_min = max(
        cost_max + 2 * parameters.operation_fee, in_use // 2, compute_reserve(parameters)
    )
    return amount if amount >= amount_min else 0


def compute_withdrawal(consent: GrowthConsent, grown: EconomyState) -> int:
    """The credits that an idle buyer takes back from a grown committee; 0 if not worth the fee."""
    amount = count_spendable(consent, grown)
    return amount if amount >= compute_reserve(grown.parameters) else 0


def _count_lump_sum_tasks(queue: Queue) -> int:
    return max(LUMP_SUM_TASKS, 2 * queue.slots)
