"""Takes a task from its opening to its award: the queue, sealed bids, and the choice of a seller.

Opening a task puts its highest possible cost into escrow. Queued tasks are auctioned as sellers
have free capacity (room): a seller never holds more than `count_awards_max` ungraded tasks.
The winner (`executor`) gets a lease: the time in which it must run the task.

A round is one attempt to auction and run a task. A bidder first commits to the hash of its bid
("seals" it) and later reveals it. A seller's quote is the price that its published formula gives
for a task. "Version" means the version of the rules.
"""

from collections.abc import Iterable
from typing import Literal

from msgspec import UNSET

from crdt.facts import (
    ROUND_MAX,
    Awarded,
    BidCommitted,
    BiddingOpened,
    BidRevealed,
    BidsClosed,
    Move,
    TaskBid,
    TaskOpened,
    Unsold,
    Verification,
)
from identity.errors import InvalidBytes
from protocols.auction import mechanisms
from protocols.auction.commit_reveal import compute_bid_commitment
from protocols.ledger.amounts import Part, compute_moves
from protocols.ledger.books import DUE_FACTS_MAX, Books
from protocols.ledger.checking import WAYS, read_checking
from protocols.ledger.eligibility import (
    has_verifiers,
    is_offered_otherwise,
    select_able,
    select_eligible,
)
from protocols.ledger.operations.operation import BidCommitment, BidOpening, OpenTasks, TaskSpec
from protocols.ledger.operations.ordered import OrderedOperation
from protocols.ledger.refused import OperationRefused
from protocols.ledger.semantics import FIRST
from protocols.ledger.task_model import CommittedBid, Task, compute_task_id
from protocols.ledger.task_rules import former, metering, prices, room
from protocols.ledger.task_rules.deposits import adjust_deposit, burn_unopened, fine_unopened
from protocols.ledger.task_rules.endings import end_task, open_pool
from protocols.ledger.task_rules.holders import forget_holder, note_holder
from protocols.ledger.task_rules.in_use import has_free, has_waited_too_long
from protocols.ledger.task_rules.packs import check_pack_terms
from protocols.ledger.task_rules.retries import end_round
from protocols.ledger.task_rules.slashing import pause
from protocols.ledger.task_rules.spot_bonds import can_cover
from protocols.ledger.task_rules.spot_terms import assign_checks, has_comparers
from protocols.ledger.task_stages import (
    add_task,
    enqueue,
    enter_stage,
    last_bidding_ms,
    leave_stage,
)
from protocols.ledger.task_terms import (
    check_terms,
    compute_beat_ms,
    compute_bid_deposit,
    compute_bond_min,
    compute_escrow,
    compute_key_fees,
    compute_key_ms,
    compute_lease_ms,
    count_draws,
    extend_lease_ms,
)

BLOCKED_MAX = 16
"""Once this many queued tasks of one capability have found no bidder, the batch goes on to the next
capability."""


# --- opening -----------------------------------------------------------------------------------


def open_tasks(books: Books, ordered: OrderedOperation, body: OpenTasks) -> list[tuple[int, str]]:
    """Open all tasks or none. Returns the refused ones as (index, reason)."""
    holders = count_holders(books, body.receipts)
    if len(books.tasks) + len(body.tasks) > books.parameters.tasks_open_max:
        raise OperationRefused("too_many_tasks")
    rejected: list[tuple[int, str]] = []
    checked: list[tuple[TaskSpec, Verification]] = []
    escrow = body.pool
    for index, requested in enumerate(body.tasks):
        try:
            spec = assign_checks(books, ordered.signer, requested)
            if len(holders.get(spec.input, ())) <= books.committee.f:
                raise OperationRefused("input_not_held")
            verification = _check_spec(books, ordered.signer, spec)
            escrow += _count_key_fees(books, spec) + compute_escrow(
                books.parameters, books.committee.n, spec.budget, spec.terms, verification
            )
            books.require_free(ordered.signer, escrow)
        except OperationRefused as refused:
            rejected.append((index, refused.reason))
        else:
            checked.append((spec, verification))
    if not rejected:
        nonce = ordered.operation.nonce
        committee = books.committee
        ids = [
            compute_task_id(committee.network, committee.id, ordered.signer, nonce, index)
            for index in range(len(checked))
        ]
        for id_, (spec, verification) in zip(ids, checked, strict=True):
            _open_task(books, ordered, id_, spec, verification)
        if body.pool:
            open_pool(books, ordered.signer, body.pool, ids)
    return rejected


def _count_key_fees(books: Books, spec: TaskSpec) -> int:
    if books.rules.escrowed_key_fees:
        return compute_key_fees(books.parameters, books.committee.n, spec.terms)
    return 0


def count_holders(books: Books, receipts: Iterable[bytes]) -> dict[bytes, set[bytes]]:
    """For each blob's digest, the members whose receipts say that they store it. Raises
    OperationRefused."""
    holders: dict[bytes, set[bytes]] = {}
    for data in receipts:
        try:
            signer, receipt = books.check_receipt(data)
        except InvalidBytes:
            raise OperationRefused("invalid_receipt") from None
        if books.committee.is_member(signer):
            for blob in receipt.blobs:
                holders.setdefault(blob, set()).add(signer)
    return holders


def _check_spec(books: Books, requester: bytes, spec: TaskSpec) -> Verification:
    """Validate a new task, and return how its result will be checked. Raises OperationRefused."""
    parameters = books.parameters
    terms = spec.terms
    check_terms(parameters, terms, spec.duration_ms, spec.budget)
    check_pack_terms(terms)
    if read_checking(terms).admits_any_pair:
        if not has_comparers(books, spec.capability, requester, terms):
            raise OperationRefused("too_few_to_compare")
        return "exact"
    verification = terms.verification
    sellers_needed = max(terms.panel + 1, terms.votes.seats if terms.votes else 1)
    query = (books, spec.capability, requester, terms)
    eligible_count = room.count_eligible(*query, sellers_needed)
    if not eligible_count and is_offered_otherwise(books, spec.capability, verification):
        raise OperationRefused("offered_otherwise")
    if WAYS[verification].reruns:
        if has_verifiers(books, spec.capability, requester, terms) or terms.checks:
            bond_min = compute_bond_min(parameters, terms, spec.budget)
            if not room.count_eligible(*query, count_max=1, bond_min=bond_min):
                raise OperationRefused("bonds_too_small_to_sample")
        elif terms.or_judged and not room.requires_member_checks(*query):
            verification = "judged"
        else:
            raise OperationRefused("too_few_verifiers")
    if WAYS[verification].is_scored and (
        eligible_count <= terms.panel or not room.has_panel(*query)
    ):
        raise OperationRefused("too_few_judges")
    if not eligible_count:
        raise OperationRefused("not_offered")
    invited = (terms.votes.invited or ()) if terms.votes else ()
    voters = select_eligible(books, invited, spec.capability, requester, "votes")
    if len(select_able(books, voters, spec.capability, terms)) < len(invited):
        raise OperationRefused("invited_cannot_vote")
    if terms.votes and eligible_count < terms.votes.seats:
        raise OperationRefused("too_few_voters")
    return verification


def _open_task(
    books: Books, ordered: OrderedOperation, id_: bytes, spec: TaskSpec, verification: Verification
) -> None:
    parameters = books.parameters
    terms = spec.terms
    requester = ordered.signer
    escrow = compute_escrow(parameters, books.committee.n, spec.budget, terms, verification)
    books.opened_count += 1
    is_rerun = WAYS[verification].reruns
    task = Task(
        number=books.opened_count,
        id=id_,
        requester=requester,
        capability=spec.capability,
        input=spec.input,
        input_bytes=spec.input_bytes,
        budget=spec.budget,
        opened_ms=books.time_ms,
        deadline_ms=books.time_ms + spec.duration_ms,
        escrow=escrow,
        deposit=0,
        verification=verification,
        terms=terms,
        bond_min=compute_bond_min(parameters, terms, spec.budget)
        if is_rerun
        else parameters.bond_min,
        semantics=books.semantics if books.rules.kept_by_tasks else FIRST,
        key_fees=_count_key_fees(books, spec),
    )
    task.opening = ordered.digest if task.rules.drawn_bidders else b""
    task.deposit = compute_bid_deposit(parameters, task)
    task.draws_max = count_draws(parameters, books.committee.n, task)
    books.emit(
        TaskOpened(
            task=id_,
            requester=requester,
            capability=spec.capability,
            input=spec.input,
            input_bytes=spec.input_bytes,
            budget=spec.budget,
            deadline_ms=task.deadline_ms,
            verification=verification,
            terms=terms,
            moves=compute_moves((requester, "free", requester, "escrow", escrow + task.key_fees)),
        )
    )
    add_task(books, task)
    if task.rules.drawn_bidders and not WAYS[verification].is_voted:
        room.schedule_failure_if_underpaid(books, task)


def fail_task(books: Books, task: Task, *, deserted: bool = False) -> None:
    """End a task without a result: the escrow and open deposits go back."""
    refund: Part = (task.requester, "escrow", task.requester, "free", task.escrow)
    moves = compute_moves(refund) + return_deposits(task, task.bids)
    end_task(books, task, "failed", moves, deserted=deserted)


# --- the queue ---------------------------------------------------------------------------------


def open_bidding(books: Books) -> None:
    """Begin auctions for queued tasks, as long as sellers have the capacity for them."""
    facts_max = len(books.facts) + DUE_FACTS_MAX
    for capability in sorted(books.queue):
        if prices.is_halted(books, capability):
            continue
        blocked = 0
        blocked_keys = set[object]()
        while blocked < BLOCKED_MAX and (tasks := books.queue.get(capability)):
            if len(books.facts) >= facts_max and books.rules.bounded_batches:
                return
            task = next(iter(tasks.values()))
            match_key = _make_match_key(books, task)
            outcome = "blocked" if match_key in blocked_keys else _open_round(books, task)
            if outcome == "full":
                break
            if outcome == "blocked":
                blocked += 1
                if task.rules.drawn_bidders:
                    blocked_keys.add(match_key)
                if blocked >= len(tasks):
                    break
                tasks.move_to_end(task.number)


def _make_match_key(books: Books, task: Task) -> object:
    """A key that is equal for queued tasks that the same sellers can take. If one such task finds
    no bidder, the tasks with an equal key are skipped without a draw."""
    if task.excluded or task.declined or not task.rules.drawn_bidders:
        return task.id
    size = room.measure_item(task)
    is_old = has_waited_too_long(books, task)
    return task.requester, task.budget, size, is_old, task.verification, task.terms


def _open_round(books: Books, task: Task) -> Literal["left", "blocked", "full"]:
    """Try to begin a queued task's auction. Returns "left" if the task left the queue, to take bids
    or because it failed; "blocked" if it must wait but later tasks may be tried; and "full" if the
    whole queue of its capability must wait."""
    choose_bidders = _draw_bidders if task.rules.drawn_bidders else former.invite_all
    bidders = choose_bidders(books, task)
    if bidders == "blocked" or bidders == "full":
        return bidders
    if bidders == "failed":
        fail_task(books, task)
        return "left"
    _invite(books, task, bidders)
    return "left"


def _draw_bidders(books: Books, task: Task) -> former.Invited:
    """Draw the bidders of a new round and return their weights, or the reason why no round can
    begin. While no seller is available the task waits, even if its sellers have withdrawn their
    offers."""
    bidders = room.choose_bidders(books, task)
    if isinstance(bidders, str):
        return bidders
    task.round += 1
    task.is_deserted = False
    task.quotes = {key: quote for key, quote in bidders.items() if quote < task.budget}
    return {key: room.draw_weight(books, task, key) for key in bidders}


def fail_underpaid(books: Books, task: Task) -> None:
    """Fail a queued task whose budget is below every seller's quote. The log records this as an
    auction without bidders."""
    task.round += 1
    _invite(books, task, {})
    books.emit(Unsold(task=task.id, round=task.round))
    fail_task(books, task)


def _invite(books: Books, task: Task, invited: dict[bytes, int]) -> None:
    task.invited = invited
    task.bids = {}
    phase_ms = books.get_parameters(task).bid_phase_ms
    enter_stage(books, task, "bid_commit", invited, phase_ms)
    books.emit(
        BiddingOpened(
            task=task.id,
            round=task.round,
            bidders=tuple(invited),
            weights_ppm=tuple(invited.values()),
            deadline_ms=task.stage_deadline_ms,
        )
    )


def retry_task(books: Books, task: Task, failed: bytes | None = None) -> None:
    """A round ended in no result: queue the task again without the seller that failed it, or end it
    when its rounds or its time are used up.
    """
    task.failures += 1
    task.declined = ()
    if failed is not None:
        task.excluded = tuple(sorted({*task.excluded, failed}))
        forget_holder(books, task, failed)
    requeue_task(books, task, end_round(books, task, failed))


def requeue_task(books: Books, task: Task, pause_ms: int = 0) -> None:
    """Queue the task again after a pause; the round does not count as a failure."""
    leave_stage(books, task)
    task.bids = {}
    task.invited = {}
    task.quotes = {}
    task.stalled_by = ()
    task.executor = None
    task.price = 0
    task.awarded_ms = 0
    task.lease_ms = 0
    task.committed_ms = None
    task.beat_ms = 0
    task.progress_ppm = 0
    task.answer_ppm = None
    task.verifiers = ()
    task.holders = ()
    task.works = {}
    task.keys = {}
    task.checks_ms = 0
    task.beats = {}
    task.readings = {}
    task.deposit = compute_bid_deposit(books.get_parameters(task), task)
    if (
        task.failures >= books.parameters.rounds_max
        or task.round >= ROUND_MAX
        or books.time_ms >= last_bidding_ms(books, task)
    ):
        fail_task(books, task)
    else:
        enqueue(books, task, pause_ms)


# --- bids --------------------------------------------------------------------------------------


def commit_bid(books: Books, signer: bytes, item: BidCommitment) -> None:
    """Record a commitment to a bid and lock its deposit, or record that the seller declines to bid.
    Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    if task.stage != "bid_commit":
        raise OperationRefused("too_late")
    if signer not in task.waiting:
        raise OperationRefused("already_bid" if signer in task.bids else "not_invited")
    deposit = task.deposit if item.commitment is not None else 0
    books.require_free(signer, deposit)
    task.bids[signer] = CommittedBid(item.commitment)
    if item.slots and task.rules.waiting_for_room:
        task.bids[signer].is_busy = item.commitment is None
        slots = books.agents[signer].slots
        if slots.get(task.capability) != item.slots:
            slots[task.capability] = item.slots
            books.mark_seller_changed(signer)
    books.emit(
        BidCommitted(
            task=task.id,
            round=task.round,
            bidder=signer,
            commitment=item.commitment,
            slots=item.slots,
            moves=compute_moves((signer, "free", signer, "locked", deposit)),
        )
    )
    books.hear(task, signer)


def reveal_bid(books: Books, signer: bytes, item: BidOpening) -> None:
    """Record a revealed bid, which must match its commitment. Raises OperationRefused."""
    task = find_round(books, item.task, item.round)
    if task.stage != "bid_reveal":
        raise OperationRefused("too_early" if task.stage == "bid_commit" else "too_late")
    if signer not in task.waiting:
        raise OperationRefused("nothing_to_reveal")
    committee = books.committee
    seal = compute_bid_commitment(
        committee.network, committee.id, task.id, task.round, signer, item.price, item.salt
    )
    if seal != task.bids[signer].commitment:
        raise OperationRefused("commitment_mismatch")
    task.bids[signer].price = item.price
    books.emit(BidRevealed(task=task.id, round=task.round, bidder=signer, price=item.price))
    books.hear(task, signer)


def close_bids(books: Books, task: Task) -> None:
    """Close the commit phase, pause the bidders that stayed silent, and await the reveals."""
    for agent in tuple(task.waiting):
        pause(books, agent)
    sealed = [key for key, bid in task.bids.items() if bid.commitment is not None]
    if not sealed:
        _end_unsold(books, task, (), ())
        return
    enter_stage(books, task, "bid_reveal", sealed, books.get_parameters(task).bid_phase_ms)
    task.seed = books.seed
    books.emit(
        BidsClosed(
            task=task.id, round=task.round, seed=task.seed, deadline_ms=task.stage_deadline_ms
        )
    )


def award(books: Books, task: Task) -> None:
    """Award the task by its revealed bids. The deposits of unrevealed bids burn. If they went to
    the buyer, its sybils could commit to many bids and, at no cost, reveal only those that lower
    the price.
    """
    silent = tuple(task.waiting)
    for key in silent:
        pause(books, key)
    bids, skipped = [], []
    for key, bid in sorted(task.bids.items()):
        if bid.price is None or bid.price > task.quotes.get(key, task.budget):
            continue
        if _has_room(books, task, key) and can_cover(books, task, key):
            bids.append(mechanisms.Bid(key, bid.price, task.invited[key]))
        else:
            skipped.append(key)
    result = mechanisms.award_reverse(bids, task.budget, task.seed, task.id)
    winning_bid = (task.bids[result[0].bidder].price or 0) if result else 0
    price = result[0].price if result and not _is_at_bid(task, len(bids)) else winning_bid
    moves = burn_unopened(task, silent, price)
    if not result:
        moves += return_deposits(task, (key for key in task.bids if key not in silent))
        _end_unsold(books, task, tuple(skipped), moves)
        return
    winner = result[0]
    spared = (key for key in task.bids if key not in silent and key != winner.bidder)
    moves += return_deposits(task, spared)
    if task.rules.deposits_by_price:
        moves += fine_unopened(books, task, silent, winning_bid)
    counted = tuple(TaskBid(bid.bidder, bid.price, bid.weight_ppm) for bid in bids)
    _start_lease(books, task, winner, counted, moves)


def _is_at_bid(task: Task, bids: int) -> bool:
    return task.terms.mechanism == "first_price" or (task.rules.lone_bid_pays_itself and bids == 1)


def _has_room(books: Books, task: Task, key: bytes) -> bool:
    agent = books.agents[key]
    if not task.rules.waiting_for_room:
        return former.has_room(books, key)
    is_offered = any(offered.id == task.capability for offered in agent.capabilities)
    has_slot = is_offered and room.count_room(books, key, task.capability) > 0
    return has_slot and agent.serves(task.capability, task.requester) and has_free(books, task, key)


def _end_unsold(
    books: Books, task: Task, skipped: tuple[bytes, ...], moves: tuple[Move, ...]
) -> None:
    """End a round without a winner. It counts as failed unless a busy seller may still take the
    task. `skipped` are the bidders that had no capacity left.
    """
    is_waiting, pause_ms = bool(skipped), 0
    if task.rules.waiting_for_room:
        busy = (*skipped, *(key for key, bid in task.bids.items() if bid.is_busy))
        room.note_declined(task, busy)
        is_waiting = is_waiting or room.may_still_sell(books, task, busy)
        pause_ms = 0 if skipped else room.compute_busy_pause_ms(task)
    is_busy = is_waiting and task.rules.waiting_for_room
    books.emit(Unsold(task=task.id, round=task.round, busy=is_busy or UNSET, moves=moves))
    if is_waiting:
        requeue_task(books, task, pause_ms)
    else:
        retry_task(books, task)


def _start_lease(
    books: Books,
    task: Task,
    winner: mechanisms.UnitAward,
    bids: tuple[TaskBid, ...],
    moves: tuple[Move, ...],
) -> None:
    bid = task.bids[winner.bidder].price
    assert bid is not None
    at_bid = _is_at_bid(task, len(bids))
    price = bid if at_bid else winner.price
    task.executor = winner.bidder
    task.price = price
    metering.begin(books, task)
    task.bids = {}
    task.quotes = {}
    task.stalled_by = ()
    if task.rules.deposits_by_price:
        moves += adjust_deposit(books, task, winner.bidder)
        note_holder(books, task, winner.bidder)
    books.agents[winner.bidder].active += 1
    begin_lease(
        books, task, winner.bidder, compute_lease_ms(books.get_parameters(task), task.terms)
    )
    books.emit(
        Awarded(
            task=task.id,
            round=task.round,
            winner=winner.bidder,
            bid=bid,
            price=price,
            deadline_ms=task.lease_ms,
            budget=task.budget,
            seed=task.seed,
            bids=bids,
            at_bid=(at_bid and task.rules.lone_bid_pays_itself) or UNSET,
            moves=moves,
        )
    )
    item_price = max(task.price // task.items, min(task.price, 1))  # never rounded down to 0
    prices.note_award(books, task.capability, item_price)


def begin_lease(books: Books, task: Task, executor: bytes, lease_ms: int) -> None:
    """Give the seller `lease_ms` from now for its run; with an open lease, until the deadline."""
    rules, lease_ms = books.get_parameters(task), extend_lease_ms(task, lease_ms, books.time_ms)
    task.awarded_ms = task.beat_ms = books.time_ms
    task.lease_ms = books.time_ms + lease_ms
    first_ms = lease_ms + task.terms.grace_ms
    if beat_ms := compute_beat_ms(rules, task):
        awaits_key = task.rules.heartbeats and executor not in task.keys
        first_ms = min(first_ms, beat_ms + (compute_key_ms(rules, task.terms) if awaits_key else 0))
    enter_stage(books, task, "lease", (executor,), first_ms)


def return_deposits(task: Task, bidders: Iterable[bytes]) -> tuple[Move, ...]:
    return compute_moves(
        *(
            (key, "locked", key, "free", task.deposit)
            for key in sorted(bidders)
            if task.bids[key].commitment is not None
        )
    )


def find_round(books: Books, id_: bytes, round_: int) -> Task:
    """The task whose present round is `round_`. Raises OperationRefused."""
    task = books.tasks.get(id_)
    if task is None:
        raise OperationRefused("unknown_task")
    if task.round != round_ or task.stage == "queued":
        raise OperationRefused("wrong_round")
    return task
