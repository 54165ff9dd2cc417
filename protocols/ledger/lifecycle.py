"""Moves tasks and auctions to their next stage, and takes the reputation snapshot.

A stage closes at once when all awaited accounts have responded. Otherwise, after its deadline, each
member submits an inventory: a list of the awaited accounts whose operations it has received but
that are not ordered yet. This keeps the primary from excluding an account by delaying its
operation. The stage then closes without the silent accounts once `may_close` holds, or after
`inventory_phase_ms`.

The reputation snapshot fixes the sellers' scores for later auctions. "Version" means the version of
the rules.
"""

from crdt.reputation import split_snapshot
from protocols.auction.commit_reveal import may_close
from protocols.ledger import lateness, outages
from protocols.ledger.auction_model import Auction
from protocols.ledger.auctions import bids as auction_bids
from protocols.ledger.auctions import deliveries, floods, variables
from protocols.ledger.auctions import phases as auctions
from protocols.ledger.auctions import results as auction_results
from protocols.ledger.auctions import variable_reports as reports
from protocols.ledger.auctions.terms import LOTS_KINDS
from protocols.ledger.books import Books
from protocols.ledger.cells import rules as cells
from protocols.ledger.members import allowances, bonds, committees, votes
from protocols.ledger.operations.operation import Held, Inventory
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.polls import rules as polls
from protocols.ledger.refused import OperationRefused
from protocols.ledger.stages import Staged
from protocols.ledger.tabs import rules as tabs
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules import (
    bidding,
    checks,
    prices,
    room,
    strikes,
)
from protocols.ledger.task_rules.slashing import revoke_lease
from protocols.ledger.task_rules.steps import STEPS
from protocols.ledger.task_stages import (
    QUEUE_CHECK_MS,
    is_pausing,
    join_queue,
    last_bidding_ms,
    set_overdue,
    stall,
)

SETTLED_MAX = 10_000
"""With this many settlements since the last reputation snapshot, the next one is taken early,
because each pending settlement enlarges the state."""
SCORES_PER_SETTLEMENT = 4
"""From version 5 on, a snapshot needs one settlement for every this many scores, so that its cost
for each task does not grow with the number of sellers.
"""


def pass_time(books: Books) -> None:
    """Carry out everything that is due now: proposals, then bonds that are being taken back, then
    cells, polls, tabs, markets and variables, then tasks and auctions by their deadlines.
    """
    committees.lapse_due(books)
    bonds.release_due(books)
    cells.end_due(books)
    polls.end_due(books)
    tabs.end_due(books)
    prices.pass_time(books)
    floods.forget_idle(books)
    strikes.drop_expired(books)
    reports.pass_time(books)
    while not books.is_batch_full() and (task := books.pop_due(books.time_ms)) is not None:
        if isinstance(task, Auction):
            _pass_auction(books, task)
            advance_touched(books)
            continue
        is_sold = task.stage not in ("queued", "bid_commit", "bid_reveal")
        if not is_sold and books.time_ms >= last_bidding_ms(books, task):
            bidding.fail_task(books, task)
        elif task.stage == "queued" and is_pausing(books, task):
            join_queue(books, task)
        elif task.stage == "queued":
            _look_at_queued(books, task)
        elif task.overdue or not task.waiting:
            _close(books, task)
        elif not is_sold and books.time_ms < task.stage_deadline_ms:
            stall(books, task)
        else:
            set_overdue(books, task)
            lateness.excuse(books, {*task.waiting, *books.committee.members})
        advance_touched(books)


def next_due_ms(books: Books) -> int | None:
    """When the agreed time next changes something; None when nothing is under way."""
    due = (
        books.next_due_ms(),
        prices.next_due_ms(books),
        variables.next_due_ms(books),
        polls.next_due_ms(books),
        tabs.next_due_ms(books),
        allowances.next_due_ms(books),
        votes.next_due_ms(books),
        outages.find_pulse_ms(books),
    )
    return min((due_ms for due_ms in due if due_ms is not None), default=None)


def record_inventories(
    books: Books, ordered: OrderedOperation, body: Inventory
) -> list[tuple[int, str]]:
    """Record a member's inventories of overdue stages. Raises OperationRefused for non-members."""
    if not books.committee.is_member(ordered.signer):
        raise OperationRefused("not_a_member")
    rejected = []
    for index, inventory in enumerate(body.held):
        staged = books.find_staged(inventory.task)
        if staged is None or not _matches_overdue_stage(staged, inventory):
            rejected.append((index, "not_overdue"))
            continue
        if books.rules.free_answers and ordered.signer in staged.inventories:
            rejected.append((index, "already_told"))  # repeats would be free and unlimited
            continue
        parties = tuple(
            sorted(key for key in set(inventory.parties) if _may_respond(books, staged, key))
        )
        staged.inventories[ordered.signer] = parties
        books.touch(staged)
    return rejected


def advance_touched(books: Books) -> None:
    """Close every stage that is complete; closing one may complete others."""
    while (task := books.take_touched()) is not None:
        if isinstance(task, Auction):
            if auctions.is_complete(books, task):
                _close_auction(books, task)
            continue
        if task.stage == "queued":
            continue
        executor = task.executor
        if task.stage == "lease" and executor in task.waiting and books.is_banned(executor):
            revoke_lease(books, task, executor)
            bidding.retry_task(books, task, executor)
        elif not task.waiting or (task.overdue and _may_close(books, task)):
            _close(books, task)


def take_snapshot(books: Books) -> None:
    """Fix the reputation scores for future auctions, once enough tasks were settled and enough time
    has passed since the last snapshot, or earlier if too many settlements are pending.
    """
    parameters = books.parameters
    settled = books.reputation.settled_since
    has_interval_passed = books.time_ms - books.snapshot_ms >= parameters.snapshot_ms_min
    needed = parameters.snapshot_settlements if has_interval_passed else SETTLED_MAX
    if books.rules.compact_state:
        needed = max(needed, books.reputation.count_agents() // SCORES_PER_SETTLEMENT)
    if settled >= needed:
        snapshot = books.reputation.compute_snapshot()
        parts = split_snapshot(snapshot) if books.rules.compact_state else (snapshot,)
        for part in parts:
            books.emit(part)
        books.snapshot_ms = books.time_ms


def _look_at_queued(books: Books, task: Task) -> None:
    """Check whether any seller can run a queued task. From version 5 on, the task fails when two
    checks in a row find no seller. Two are needed so that a restart of the only seller does not
    fail the task."""
    if not task.rules.waiting_for_room:
        books.schedule(task, task.stage_deadline_ms)
        return
    was_deserted = task.is_deserted
    task.is_deserted = not room.has_seller_and_checkers(books, task)
    if was_deserted and task.is_deserted and room.is_underpaid(books, task):
        bidding.fail_underpaid(books, task)
    elif was_deserted and task.is_deserted:
        bidding.fail_task(books, task, deserted=True)
    else:
        books.schedule(task, min(books.time_ms + QUEUE_CHECK_MS, task.stage_deadline_ms))


def _matches_overdue_stage(staged: Staged, inventory: Held) -> bool:
    return staged.overdue and staged.round == inventory.round and staged.stage == inventory.phase


def _may_respond(books: Books, staged: Staged, party: bytes) -> bool:
    if isinstance(staged, Auction):
        return books.stake.has(party) and staged.may_speak(party)
    return party in staged.waiting


def _may_close(books: Books, task: Task) -> bool:
    if lateness.needs_full_grace_period(books, task):
        return False
    committee = books.committee
    inventories = {
        key: inventory for key, inventory in task.inventories.items() if committee.is_member(key)
    }
    return may_close(inventories, task.waiting, committee.q, committee.f)


def _pass_auction(books: Books, auction: Auction) -> None:
    if auction.overdue or auctions.is_complete(books, auction):
        _close_auction(books, auction)
    else:
        auctions.set_overdue(books, auction)
        lateness.excuse(books, {*auction.waiting, *books.committee.members})


def _close_auction(books: Books, auction: Auction) -> None:
    """Close an auction's phase. Each batch solves at most one auction of several lots, so that many
    that end together cannot stall the committee; the others wait for later batches.
    """
    if auction.terms.kind in LOTS_KINDS and auction.stage in ("auction_reveal", "auction_solution"):
        if books.has_searched:
            books.schedule(auction, books.time_ms + 1)
            return
        books.has_searched = True
    match auction.stage:
        case "auction_commit":
            auction_bids.close_commits(books, auction)
        case "auction_reveal":
            auction_results.end_sealed(books, auction)
        case "auction_solution":
            auction_results.end_solution(books, auction)
        case "auction_bid" | "auction_accept":
            auction_bids.close_open(books, auction)
        case "auction_delivery":
            deliveries.close_delivery(books, auction)
        case "auction_acceptance":
            deliveries.close_acceptance(books, auction)


def _close(books: Books, task: Task) -> None:
    if not checks.drop_silent(books, task) and task.stage != "queued":
        STEPS[task.checking.name][task.stage](books, task)
