"""Postpones deadlines by the time in which nothing could be ordered (the rule `paused_deadlines`).

In the log, an idle committee looks like one that is down. So while a deadline is pending, the
committee owes a batch, called a pulse, by half of the time that is left. If that batch is late,
the whole time since the last batch counts as an outage. An outage that misses no pulse goes
unnoticed, but takes at most about half of anybody's remaining time.

The expiry of cells and strikes, and the periods of allowances and markets, follow the calendar:
nobody has to act before them.
"""

from functools import partial

from msgspec.structs import replace

from crdt.facts.times import DeadlinesPostponed
from identity.schema import U63_MAX
from protocols.ledger.auction_model import Auction
from protocols.ledger.auctions import variables
from protocols.ledger.books import Books
from protocols.ledger.members import votes
from protocols.ledger.polls import rules as polls
from protocols.ledger.tabs import rules as tabs
from protocols.ledger.tabs.store import HeldTabs
from protocols.ledger.task_model import Task
from protocols.ledger.unbondings import Unbondings

PULSE_MS_MIN = 4_000
PULSE_MS_MAX = 3_600_000
LATENESS_MS_MAX = 6_000
"""A pulse may be this late: longer than a primary can hold it back without being replaced."""
RECONNECTING_MS_MAX = 60_000
"""Short deadlines get the outage's length once more, up to this, for parties to reconnect."""


def find_pulse_ms(books: Books) -> int | None:
    """The agreed time by which the next batch is owed; None if no deadline is pending."""
    if not books.rules.paused_deadlines:
        return None
    deadlines = (
        books.next_staged_ms(),
        books.unbondings.next_due_ms(),
        *(proposal.deadline_ms for proposal in books.proposals.values()),
        *(module.next_due_ms(books) for module in (variables, polls, tabs, votes)),
    )
    due_ms: int | None = min(
        (deadline for deadline in deadlines if deadline is not None), default=None
    )
    if due_ms is None:
        return None
    remaining_ms = max(0, due_ms - books.time_ms)
    halfway_ms = max(remaining_ms // 2, PULSE_MS_MIN)
    return books.time_ms + min(remaining_ms, halfway_ms, PULSE_MS_MAX)


def find_missed_pulse_ms(books: Books, time_ms: int) -> int | None:
    """The pulse, if any, that is missed if the next batch comes at `time_ms`."""
    pulse_ms = find_pulse_ms(books) if time_ms - books.time_ms > LATENESS_MS_MAX else None
    if pulse_ms is not None and time_ms > pulse_ms + LATENESS_MS_MAX:
        return pulse_ms
    return None


def postpone_after_outage(books: Books, time_ms: int) -> None:
    """Postpone all deadlines if a batch at `time_ms` is late. Call it before the time is set."""
    if find_missed_pulse_ms(books, time_ms) is None:
        return
    outage_ms = time_ms - books.time_ms
    delay_ms = outage_ms + min(outage_ms, RECONNECTING_MS_MAX)
    for task in books.tasks.values():
        _postpone_task(books, task, outage_ms if task.stage == "queued" else delay_ms)
    for auction in books.auctions.values():
        # A Dutch auction's deadline is tied to its price's clock.
        _postpone_auction(
            books, auction, outage_ms if auction.stage == "auction_accept" else delay_ms
        )
    move_long_deadlines(books, outage_ms)
    _move_variable_deadlines(books, delay_ms - outage_ms)
    books.emit(DeadlinesPostponed(outage_ms=outage_ms))


def _postpone_task(books: Books, task: Task, delay_ms: int) -> None:
    """Postpone a task's deadlines. Start times stay: the runs continued, and are paid for that."""
    task.deadline_ms += delay_ms
    task.stage_deadline_ms += delay_ms
    task.queued_ms += delay_ms
    if task.stage == "lease":
        task.lease_ms += delay_ms
    if task.checks_ms:
        task.checks_ms += delay_ms
    task.beats = {party: beat_ms + delay_ms for party, beat_ms in task.beats.items()}
    books.schedule(task, task.due_ms + delay_ms)


def _postpone_auction(books: Books, auction: Auction, delay_ms: int) -> None:
    auction.opened_ms += delay_ms
    auction.stage_deadline_ms += delay_ms
    if auction.stage == "auction_accept":
        for bidder, bid in auction.placed.items():
            auction.placed[bidder] = replace(bid, time_ms=bid.time_ms + delay_ms)
    books.schedule(auction, auction.due_ms + delay_ms)


def shift(time_ms: int, by_ms: int) -> int:
    """Move a time, keeping it positive and within 63 bits."""
    return max(1, min(time_ms + by_ms, U63_MAX))


def move_long_deadlines(books: Books, by_ms: int) -> None:
    """Move all deadlines but those of tasks and auctions."""
    move = partial(shift, by_ms=by_ms)
    seating = books.seating
    books.tabs = HeldTabs(
        replace(tab, ends_ms=move(tab.ends_ms), closes_ms=tab.closes_ms and move(tab.closes_ms))
        for tab in books.tabs
    )
    books.unbondings = Unbondings(
        replace(unbonding, due_ms=move(unbonding.due_ms)) for unbonding in books.unbondings
    )
    books.amending = [
        replace(consent, until_ms=move(consent.until_ms)) for consent in books.amending
    ]
    for id_, proposal in books.proposals.items():
        books.proposals[id_] = replace(proposal, deadline_ms=move(proposal.deadline_ms))
    for id_, poll in books.polls.items():
        books.polls[id_] = replace(poll, opened_ms=move(poll.opened_ms), ends_ms=move(poll.ends_ms))
    for account, succession in seating.successions.items():
        seating.successions[account] = replace(succession, due_ms=move(succession.due_ms))
    for member, vote in seating.votes.items():
        seating.votes[member] = replace(vote, until_ms=move(vote.until_ms))
    _move_variable_deadlines(books, by_ms)


def _move_variable_deadlines(books: Books, by_ms: int) -> None:
    for id_, variable in books.variables.items():
        if variable.stage != "auction":
            books.variables[id_] = replace(variable, deadline_ms=shift(variable.deadline_ms, by_ms))
