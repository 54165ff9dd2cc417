"""The rules for inviting bidders before version 5 of the rules, kept so that old logs can be
replayed."""

from typing import Literal

from protocols.ledger.books import Books
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.retries import list_askable
from protocols.ledger.task_stages import lone_bidding_ms

Invited = dict[bytes, int] | Literal["failed", "blocked", "full"]
"""The bidders of a round with their weights, or why it does not begin."""


def has_room(books: Books, key: bytes) -> bool:
    """Whether a seller has capacity, under the rules before `waiting_for_room`: it is not paused,
    and holds fewer than `awards_active_max` ungraded tasks."""
    agent = books.agents[key]
    return not agent.paused and agent.active < books.parameters.awards_active_max


def invite_all(books: Books, task: Task) -> Invited:
    """Invite every seller that has capacity, as the rules before `drawn_bidders` did. The round
    waits a while for a second seller, since a lone bidder would be paid the whole budget."""
    eligible = list_askable(books, task)
    if not eligible:
        return "failed"
    slots_max = books.parameters.awards_active_max
    invited: dict[bytes, int] = {}
    free_slots = []
    for key in eligible:
        agent = books.agents[key]
        if not agent.paused and agent.active < slots_max:
            invited[key] = books.reputation.weight_ppm(key)
            free_slots.append(slots_max - agent.active)
    if not invited:
        return "blocked"
    # Open only as many auctions as two bidders each have capacity for. Otherwise an auction could
    # end with one bid because the other bidder filled up meanwhile.
    auctions_max = min(sorted(free_slots)[-2:])
    unpaused_count = sum(not books.agents[key].paused for key in eligible)
    is_second_busy = len(invited) < min(2, unpaused_count)
    awaits_second_bidder = is_second_busy and books.time_ms < lone_bidding_ms(books, task)
    if awaits_second_bidder or len(books.bidding) >= auctions_max:
        return "full"
    task.round += 1
    return invited
