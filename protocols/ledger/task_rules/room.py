"""Chooses the sellers that are invited to bid for a task, from version 5 of the rules on.

Five bidders are drawn by bond among the sellers that fit the task and have free capacity (room).
The primary can vary neither the seed, which is the buyer's signed operation, nor the list of
sellers, which is a delayed copy (`roll.py`).

Each bid says how many runs of its capability the seller holds at once: its slots. The committee
counts the runs that it waits for, checks included, and awards nothing beyond the slots. While every
seller is busy a task stays in the queue, and that costs it no round.

An open auction reserves ("claims") capacity for one task, split equally among its bidders, and a
fully reserved seller is not drawn. So about as many auctions are open as there is capacity. After a
quarter of a phase an auction stalls: it releases the bidders that have answered, and the queue goes
on without the slow bidder.

A capability is a type of task. A quote is the price that a seller's published formula gives for a
task. A task's "needs" are its hardware requirements. A paused seller missed a deadline and has not
renewed its offer. "Workers" are checkers that are not members.
"""

from collections.abc import Collection, Container, Iterable
from dataclasses import dataclass
from functools import partial
from itertools import islice
from typing import Literal, cast

from crdt.facts import TaskTerms
from crdt.facts.tasks import CheckMethod
from crdt.reputation import compute_weight
from econode.formats.pack_format import compute_item_bytes
from protocols.auction.commit_reveal import compute_draw
from protocols.genesis import PPM
from protocols.ledger.availability import count_awards_max, find_available_offer, get_sellers
from protocols.ledger.books import Books
from protocols.ledger.eligibility import (
    count_checkers_min,
    has_verifiers,
    list_eligible_members,
    select_able,
)
from protocols.ledger.sellers import ELIGIBLE, PRESENT, IndexedSeller, Status
from protocols.ledger.task_model import Task
from protocols.ledger.task_rules.holders import list_holders, seat_holders
from protocols.ledger.task_rules.in_use import has_free
from protocols.ledger.task_rules.spot_bonds import can_cover
from protocols.ledger.task_terms import compute_time_price, drop_seller_filters

BIDDERS_DRAWN = 5
DECLINED_MAX = 20
"""Once this many sellers have declined a task, the round fails even if others are left."""
SHORTLIST_MAX = 64
"""With at most this many eligible sellers, judges and voters are chosen among all of them."""
SHORTLIST_DRAWN = 15
"""With more than SHORTLIST_MAX sellers, this many are first drawn by bond as a shortlist. It is the
largest size of a panel or a vote."""
DRAWN_PARTS = 3
"""A bid's weight mixes this many parts of chance with one part of reputation."""
BUSY_PAUSE_MS = 100
"""A task whose bidders were busy waits this long times the square of its round number. With that
backoff, it takes days to use up the task's rounds."""
_QUOTE_INCLUDED_S = 15
"""A quote's base price covers this many seconds of the run time (lease) that the buyer asks for."""

_Outcome = Literal["blocked", "full", "failed"]


@dataclass(frozen=True, slots=True)
class _UnableSellers:
    """The set of sellers that cannot take a task: the `barred` ones, those whose bonds do not cover
    its fine (`can_cover`), and those with too little free hardware. With `is_idle`, the sellers'
    other tasks are ignored."""

    books: Books
    task: Task
    barred: Collection[bytes]
    is_idle: bool = False

    def __contains__(self, key: object) -> bool:
        is_covered = partial(can_cover, self.books, self.task, is_idle=self.is_idle)
        if key in self.barred or not is_covered(cast(bytes, key)):
            return True
        checks_hardware = bool(self.task.terms.needs) and not self.is_idle
        return checks_hardware and not has_free(self.books, self.task, cast(bytes, key))


@dataclass(frozen=True, slots=True)
class _UninvitableSellers:
    """The set of sellers on the roll that cannot be invited now: they are `unable`, have no
    capacity, or their present offer does not fit.
    """

    unable: _UnableSellers

    def __contains__(self, key: object) -> bool:
        return self.find_invitable(cast(bytes, key)) is None

    def find_invitable(self, key: bytes) -> IndexedSeller | None:
        books = self.unable.books
        task = self.unable.task
        seller = find_available_offer(books, key, task.capability)
        if seller is None or (seller.buyers and task.requester not in seller.buyers):
            return None
        if fits(task, seller, seller.bond) and key not in self.unable:
            return seller
        return None


def fits(task: Task, seller: IndexedSeller, bond: int) -> bool:
    """Whether a seller with this bond may be asked for the task; see `sellers.Fits`. Sellers that
    are ruled out by their keys are in `_list_barred`.
    """
    return (
        seller.offered.way == task.terms.way
        and bool(seller.offered.packs or not task.terms.items)
        and bond >= task.bond_min
        and compute_quote(task, seller) <= task.budget
    )


def compute_quote(task: Task, seller: IndexedSeller) -> int:
    """The most that the seller may bid for the task. Each item of a pack counts as
    an input of their mean size."""
    if (quote := seller.quote) is None:
        return task.budget
    kib, mib = measure_item(task)
    if (run_us := task.terms.run_us) and (rate := seller.offered.second_price):
        # Compare the rates: bids for a short run all round up to one credit, so the budget alone
        # would not exclude an expensive seller.
        rate_max = task.terms.meter.rate_max if task.terms.meter else None
        if rate_max and rate + rate * quote.margin_ppm // PPM > rate_max:
            return task.budget + 1
        cost = task.items * (quote.per_kib * kib + quote.per_mib * mib)
        cost += compute_time_price(rate, run_us, task.items)
        return cost + cost * quote.margin_ppm // PPM
    lease_s = -(-task.terms.lease_ms // 1_000)  # rounded up
    seconds = max(0, lease_s - _QUOTE_INCLUDED_S)
    cost = quote.base + quote.per_kib * kib + quote.per_mib * mib + quote.per_second * seconds
    return task.items * max(1, cost + cost * quote.margin_ppm // PPM)


def measure_item(task: Task) -> tuple[int, int]:
    """The size of one input as quotes count it: in KiB rounded up, and in MiB rounded down."""
    size = compute_item_bytes(task.input_bytes, task.items)
    return -(-size // 1_024), size >> 20


def choose_bidders(books: Books, task: Task) -> dict[bytes, int] | _Outcome:
    """The sellers to invite for a queued task now, ascending, with the most that each may bid.

    If there are none, returns the reason. "full": no seller has capacity, so the whole queue waits
    and keeps its order. "blocked": this task must wait, but a later one may find a seller.
    "failed": every seller that fits has already failed the task.
    """
    if not can_be_checked(books, task):
        return "blocked"
    barred = _list_barred(books, task)
    if task.declined and not _has_fitting_seller(books, task, PRESENT, barred.union(task.declined)):
        task.declined = ()
    barred.update(task.declined)
    drawn = _draw_bidders(books, task, barred, compute_seed(task), BIDDERS_DRAWN)
    if not drawn:
        return _explain_wait(books, task, barred)
    return {
        each.key: compute_quote(task, each) for each in sorted(drawn, key=lambda each: each.key)
    }


def can_be_checked(books: Books, task: Task) -> bool:
    """Whether enough sellers offer the capability to check the task's result. A run that cannot be
    checked would not be paid."""
    query = (task.capability, task.requester, task.terms)
    if task.checking.needs_members:
        return has_verifiers(books, *query)
    if task.checking.is_scored:
        judges = task.terms.panel // 2 + 1
        return has_panel(books, *query) and count_eligible(books, *query, judges + 1) > judges
    return not task.checking.draws_workers or count_eligible(books, *query, count_max=2) > 1


def has_panel(books: Books, capability: bytes, requester: bytes, terms: TaskTerms) -> bool:
    """Whether enough members remain as judges after the task's needs and `avoid` list are
    applied."""
    if not (terms.needs or terms.avoid):
        return True
    members = list_eligible_members(books, capability, requester, terms.verification)
    members_min = max(count_checkers_min(books, capability, requester, terms), terms.panel + 1)
    return len(select_able(books, members, capability, terms)) >= members_min


def requires_member_checks(
    books: Books, capability: bytes, requester: bytes, terms: TaskTerms
) -> bool:
    """True if the task has needs or an `avoid` list, and members could check it without them. Such
    a task is not given to non-member checkers: the buyer could otherwise use those terms to get
    checkers that it controls."""
    return bool(terms.needs or terms.avoid) and has_verifiers(
        books, capability, requester, drop_seller_filters(terms)
    )


def is_handpicked(books: Books, task: Task) -> bool:
    """Whether the task's needs and `avoid` list rule out so many members that the buyer may control
    all remaining checkers. A checked task like that is refused at its opening, unless it is checked
    within a tolerance."""
    if not (task.terms.needs or task.terms.avoid):
        return False
    capability = task.capability
    requester = task.requester
    terms = task.terms
    members = list_eligible_members(books, capability, requester, terms.verification)
    unfiltered = len(select_able(books, members, capability, drop_seller_filters(terms)))
    remaining = len(select_able(books, members, capability, terms))
    return remaining < min(unfiltered, count_checkers_min(books, capability, requester, terms))


def compute_seed(task: Task) -> bytes:
    """The seed of the next round's bidders. The buyer's signature is part of it, so no seller can
    foresee it, and no primary vary it.
    """
    return compute_draw(task.opening, task.id + (task.round + 1).to_bytes(2), b"bidders")


def _draw_bidders(
    books: Books, task: Task, barred: set[bytes], seed: bytes, count: int
) -> list[IndexedSeller]:
    """Draw bidders from the roll, and any shortfall from the present sellers with capacity. Sellers
    that hold the task's file then replace some of them.
    """
    sellers = get_sellers(books)
    capability = task.capability
    fit = partial(fits, task)
    drawn: list[IndexedSeller] = []
    query = (task.requester, task.terms.needs)
    if sellers.count(capability, ("free",)) > count:
        absent = _UninvitableSellers(_UnableSellers(books, task, barred))
        from_roll = books.roll.sellers.draw(capability, ("free",), fit, absent, seed, count, *query)
        drawn += filter(
            None, (find_available_offer(books, seller.key, capability) for seller in from_roll)
        )
    if len(drawn) < count:
        unable = _UnableSellers(books, task, barred.union(seller.key for seller in drawn))
        drawn += sellers.draw(capability, ("free",), fit, unable, seed, count - len(drawn), *query)
    if task.terms.files and (holders := list_holders(books, task)):
        absent = _UninvitableSellers(_UnableSellers(books, task, barred))
        return seat_holders(holders, drawn, absent.find_invitable, seed)
    return drawn


def _explain_wait(books: Books, task: Task, barred: set[bytes]) -> _Outcome:
    """Why no seller can be invited now."""
    if _has_fitting_seller(books, task, PRESENT, barred):
        # Ignore the buyer's own free capacity: it cannot run its own tasks, so that capacity is no
        # reason to reorder the queue.
        free = get_sellers(books).count(task.capability, ("free",))
        if free == 1 and find_available_offer(books, task.requester, task.capability):
            return "full" if _has_fitting_seller(books, task, ("claimed",), barred) else "blocked"
        return "blocked" if free else "full"
    if _has_fitting_seller(books, task, ("paused",), barred):
        return "blocked"
    if _has_fitting_seller(books, task, ELIGIBLE, _list_ruled_out(task)):
        return "failed"
    return "blocked"


def schedule_failure_if_underpaid(books: Books, task: Task) -> None:
    """If a new task's budget is below every quote, schedule it to fail in the next batch, without
    the usual wait. It must not fail in this batch, because clients begin to follow a task only
    after the batch that opened it."""
    if not _has_fitting_seller(books, task, ELIGIBLE, _list_ruled_out(task)) and is_underpaid(
        books, task
    ):
        task.is_deserted = True
        books.schedule(task, books.time_ms + 1)


def is_underpaid(books: Books, task: Task) -> bool:
    """For a task that no present seller fits: whether one would fit with a larger budget."""
    at_any_price = partial(_fits_at_any_price, task)
    barred = _UnableSellers(books, task, _list_barred(books, task), is_idle=True)
    query = (task.requester, task.terms.needs)
    is_offered = get_sellers(books).has(task.capability, PRESENT, at_any_price, barred, *query)
    return is_offered and can_be_checked(books, task)


def _fits_at_any_price(task: Task, seller: IndexedSeller, bond: int) -> bool:
    return fits(task, seller._replace(quote=None), bond)


def _list_ruled_out(task: Task) -> set[bytes]:
    """The accounts that never work on the task: its buyer, and those that it avoids."""
    return {task.requester}.union(task.terms.avoid or ())


def _list_barred(books: Books, task: Task) -> set[bytes]:
    """The accounts that may not bid: the buyer, the sellers on its `avoid` list, and those that
    failed the task. Sellers whose failure was transient may bid again once nobody else is left."""
    barred = {task.requester, *task.excluded, *(task.terms.avoid or ())}
    if task.away and not _has_fitting_seller(books, task, ELIGIBLE, barred):
        barred = barred.difference(task.away) | _list_ruled_out(task)
    return barred


def _has_fitting_seller(
    books: Books, task: Task, statuses: Iterable[Status], barred: Container[bytes]
) -> bool:
    """Whether a seller with one of these statuses fits the task and is not barred."""
    fit = partial(fits, task)
    needs = task.terms.needs
    return get_sellers(books).has(task.capability, statuses, fit, barred, task.requester, needs)


def count_eligible(
    books: Books,
    capability: bytes,
    requester: bytes,
    terms: TaskTerms,
    count_max: int,
    bond_min: int = 0,
) -> int:
    """How many of `list_eligible` have at least `bond_min` and can run a task with such
    terms; counted up to `count_max`."""
    fit = partial(_offer_matches, terms.way, bond_min, bool(terms.items))
    barred = (requester, *(terms.avoid or ()))
    sellers = get_sellers(books).find(capability, ELIGIBLE, fit, barred, requester, terms.needs)
    return len(list(islice(sellers, count_max)))


def draw_shortlist(
    books: Books, task: Task, subject: bytes, barred: Iterable[bytes]
) -> list[bytes]:
    """The eligible sellers among which judges, voters or checking workers are chosen, without the
    `barred` ones. Paused sellers fill a drawn list only where the others are too few.
    """
    sellers = get_sellers(books)
    capability = task.capability
    fit = partial(_offer_matches, task.terms.way, 0, task.items > 1)
    barred = _list_ruled_out(task).union(barred)
    query = (task.requester, task.terms.needs)
    if not task.rules.drawn_bidders or sellers.count(capability, ELIGIBLE) <= SHORTLIST_MAX:
        return [seller.key for seller in sellers.find(capability, ELIGIBLE, fit, barred, *query)]
    seed = compute_draw(books.seed, subject, b"shortlist")
    drawn = sellers.draw(capability, PRESENT, fit, barred, seed, SHORTLIST_DRAWN, *query)
    shortfall = SHORTLIST_DRAWN - len(drawn)
    drawn += sellers.draw(capability, ("paused",), fit, barred, seed, shortfall, *query)
    return [seller.key for seller in drawn]


def _offer_matches(
    verification: CheckMethod | None,
    bond_min: int,
    needs_packs: bool,
    seller: IndexedSeller,
    bond: int,
) -> bool:
    is_able = bool(seller.offered.packs or not needs_packs)
    return is_able and verification in (None, seller.offered.way) and bond >= bond_min


def count_room(books: Books, key: bytes, capability: bytes) -> int:
    """How many more tasks of the capability the seller may be awarded now."""
    agent = books.agents[key]
    if agent.paused:
        return 0
    free = _get_slots(books, key, capability) - books.count_runs(key, capability)
    return max(0, min(free, count_awards_max(books, key) - agent.active))


def count_waves(books: Books, key: bytes, capability: bytes) -> int:
    """How many full sets of runs a new run would wait for at the seller: its pending runs divided
    by its slots, rounded down."""
    return books.count_runs(key, capability) // _get_slots(books, key, capability)


def draw_weight(books: Books, task: Task, key: bytes) -> int:
    """The weight of a seller's bid in the present round, which mixes reputation with chance. By
    reputation alone, the best-known seller would win every tie, and a newcomer would never earn a
    reputation. If some sellers already hold the task's large file, they get weights in the upper
    half of the range, and the others in the lower half."""
    subject = task.id + task.round.to_bytes(2)
    chance_ppm = int.from_bytes(compute_draw(b"weight", subject, key)[:8]) * PPM >> 64
    parts = books.reputation.score_ppm(key) + DRAWN_PARTS * chance_ppm
    score_ppm = parts // (1 + DRAWN_PARTS)
    if task.terms.files and (holders := list_holders(books, task)):
        score_ppm = (score_ppm + PPM * (key in holders)) // 2
    return compute_weight(score_ppm)


def may_still_sell(books: Books, task: Task, busy: Collection[bytes]) -> bool:
    """Whether a task is worth another round after one without an award: some seller that fits has
    not declined it. Once DECLINED_MAX sellers have declined, a bidder of this round must also have
    been `busy`."""
    if len(task.declined) >= DECLINED_MAX and not busy:
        return False
    return _has_fitting_seller(books, task, PRESENT, _list_barred(books, task).union(task.declined))


def note_declined(task: Task, busy: Iterable[bytes]) -> None:
    """After a round without an award, record all invited sellers except the `busy` ones as having
    declined the task."""
    task.declined = tuple(sorted({*task.declined, *task.invited}.difference(busy)))


def compute_busy_pause_ms(task: Task) -> int:
    """The pause before a seller that said it is busy is asked again."""
    is_busy = any(bid.is_busy for bid in task.bids.values())
    return BUSY_PAUSE_MS * task.round**2 if is_busy else 0


def has_seller_and_checkers(books: Books, task: Task) -> bool:
    """Whether a seller could run the task, and enough others could check it."""
    unable = _UnableSellers(books, task, _list_barred(books, task), is_idle=True)
    return _has_fitting_seller(books, task, PRESENT, unable) and can_be_checked(books, task)


def _get_slots(books: Books, key: bytes, capability: bytes) -> int:
    return books.agents[key].slots.get(capability, books.parameters.awards_active_max)
