"""Chooses how many inputs of a job go into its next pack (one task with many inputs), from the run
times of the job's earlier tasks.

A pack should run long enough that its auction costs little in comparison. It should be small enough
that every seller gets one, that the buyer's credits cover several, and that a wrong guess is cheap.

A pack's inputs are its items. With spot checks only a sample of them is run again, and a wrong
result is fined from the seller's bond (its locked credits). So a bond limits how many such packs
its seller may hold at once; it "covers" them.
"""

from collections.abc import Sequence
from dataclasses import dataclass
from statistics import median_low

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import TaskOpened
from econode.formats.pack_format import (
    PACK_BYTES_MAX,
    PACK_ITEMS_MAX,
    PACK_ITEMS_MIN,
    compute_item_bytes,
)
from protocols.ledger.availability import count_awards_max
from protocols.ledger.checking import WAYS, read_checking
from protocols.ledger.eligibility import list_eligible, select_able
from protocols.ledger.named_rules import SINCE
from protocols.ledger.sampling import compute_bond_at_risk, count_items_min
from protocols.ledger.state import EconomyState
from protocols.ledger.task_rules.packs import is_packable
from protocols.ledger.task_terms import compute_escrow

RUN_US, RUN_US_MIN = 5_000_000, 2_000_000
"""A pack should run for RUN_US. Near the end of a job, packs shrink down to RUN_US_MIN."""
GROWTH = 16
"""A pack has at most this many times as many items as have been timed so far."""
SKEW_MAX = 4
"""When estimating an item's run time from single tasks, their mean is capped at this many times
their median. Anything above that is taken to be start-up time.
"""
DEADLINE_PARTS = 8
"""A pack runs for at most 1/DEADLINE_PARTS of the time until its deadline."""
SPOT_PACKS_HELD, SPOT_RUN_US_MAX = 2, 8_000_000
"""With spot checks a pack grows until every seller's bond covers SPOT_PACKS_HELD packs at once,
unless it would then run longer than SPOT_RUN_US_MAX.
"""
SPOT_RUN_US_MIN = 4_000_000
"""A spot-checked pack should run for SPOT_RUN_US_MAX, and shrinks down to this time near the end of
a job. Such packs are longer than others, because they take more consensus batches and checkers do
not run them again in full.
"""
LONG_ITEMS, LONG_RUN_US = 8, 32_000_000
"""With spot checks even slow items are packed, up to LONG_ITEMS items and LONG_RUN_US of work. A
seller with the minimum bond may hold only one such task at a time, so it idles during each auction
and check; fewer tasks mean less idling.
"""
TIMED_TASKS_MIN, EARLY_RUN_US_MAX = 3, 10_000_000
"""Until TIMED_TASKS_MIN tasks of a job have been timed, new tasks state a run time of at most
EARLY_RUN_US_MAX for each input, because a first run may be mostly start-up time.
"""


@dataclass(slots=True)
class MeasuredTask:
    """An earlier task of the job: its opening, the time until its deadline, and the run time and
    output size that its seller (`executor`) reported.
    """

    opened: TaskOpened
    duration_ms: int
    run_us: int = 0
    output_bytes: int = 0
    executor: bytes = b""
    awarded_ms: int = 0

    @property
    def items(self) -> int:
        return self.opened.terms.items or 1


@dataclass(frozen=True, slots=True)
class ChosenPackSize:
    """The size chosen for the next task: its number of `items` (1 means no pack), and the reason
    `why`. `slots` is the number of tasks that all sellers together can hold at once. `is_measuring`
    is set while over a quarter of the earlier tasks have no run time yet.
    """

    items: int
    slots: int
    why: str
    is_measuring: bool = False


def choose_pack_size(
    state: EconomyState, earlier: Sequence[MeasuredTask], inputs_left: int | None, credits: int
) -> ChosenPackSize:
    """Size the job's next task. `earlier` are its earlier tasks, at least one. `inputs_left` are
    still to be submitted, if that is known. The job may reserve `credits`.
    """
    books = state.books
    last = earlier[-1]
    opened = last.opened
    terms = last.opened.terms
    if not state.committee.rules.packs:
        return ChosenPackSize(1, 0, f"packs need version {SINCE.packs} of the rules")
    if not is_packable(terms) or terms.lease_ms or terms.grace_ms:
        return ChosenPackSize(1, 0, "tasks with these options are not packed")
    eligible = list_eligible(books, opened.capability, opened.requester, terms.verification)
    sellers = select_able(books, eligible, opened.capability, replace(terms, items=PACK_ITEMS_MIN))
    sellers = [key for key in sellers if not books.agents[key].paused]
    has_checkers = sum(map(state.committee.is_member, sellers)) >= books.agreeing_min
    if read_checking(terms).draws_workers:
        has_checkers = len(sellers) > 1
    if not sellers or (not WAYS[terms.verification].is_unchecked and not has_checkers):
        return ChosenPackSize(1, 0, "too few agents run packs")
    slots_by_seller = {
        key: min(books.agents[key].slots.get(opened.capability, 1), count_awards_max(books, key))
        for key in sellers
    }
    slots = sum(slots_by_seller.values())
    timed = [task for task in earlier if task.run_us]
    if not timed:
        return ChosenPackSize(1, slots, "no run time is known yet", is_measuring=True)
    # The meter's reserve for long runs is left out, because it takes only spare credits.
    unmetered_terms = replace(terms, meter=UNSET)
    escrow = compute_escrow(state.parameters, state.committee.n, opened.budget, unmetered_terms)
    items_min = 1
    covered_packs = slots
    if terms.checks == "spot":
        parameters = state.parameters
        item_budget = -(-opened.budget // last.items)
        bonds = {key: books.get_standing_bond(key) for key in sellers}
        items_min = count_items_min(parameters, item_budget, min(bonds.values()) // SPOT_PACKS_HELD)
        at_risk = max(1, compute_bond_at_risk(parameters, item_budget * LONG_ITEMS, LONG_ITEMS))
        covered_packs = sum(
            min(slots_by_seller[key], max(1, bonds[key] // at_risk)) for key in sellers
        )
    bounds = _list_bounds(timed, inputs_left, slots, items_min, covered_packs)
    affordable_items = credits * last.items // max(1, escrow)
    concurrent_packs = min(slots, 2 * len(sellers))
    bounds["the free credits"] = affordable_items // concurrent_packs
    tightest = min(bounds, key=bounds.__getitem__)
    items = bounds[tightest] if bounds[tightest] >= PACK_ITEMS_MIN else 1
    untimed_count = len(earlier) - len(timed)
    is_measuring = untimed_count > len(earlier) // 4
    return ChosenPackSize(items, slots, f"limited by {tightest}", is_measuring)


def _list_bounds(
    timed: Sequence[MeasuredTask],
    inputs_left: int | None,
    slots: int,
    items_min: int,
    covered_packs: int,
) -> dict[str, int]:
    """Upper bounds on the number of items in the next pack, keyed by the reason for each bound.

    `inputs_left` inputs remain, and the sellers can hold `slots` tasks at once. A spot-checked
    pack with fewer than `items_min` items needs a larger bond than some sellers have. The sellers'
    bonds cover `covered_packs` such small packs at once.
    """
    timed_items = sum(task.items for task in timed)
    terms = timed[-1].opened.terms
    is_spot_checked = read_checking(terms).get_sampled(terms) == "items"
    run_us, run_us_min = (
        (SPOT_RUN_US_MAX, SPOT_RUN_US_MIN) if is_spot_checked else (RUN_US, RUN_US_MIN)
    )
    item_us = max(1, _estimate_mean_us(timed))
    item_bytes = max(
        compute_item_bytes(max(task.opened.input_bytes, task.output_bytes), task.items)
        for task in timed
    )
    long_items = min(LONG_ITEMS, LONG_RUN_US // item_us) if is_spot_checked else 0
    bounds = {
        "the run time": max(run_us // item_us, long_items),
        "the few runs that were measured": GROWTH * timed_items,
        "the size of inputs and outputs": PACK_BYTES_MAX // max(1, item_bytes),
        "the deadline": 1_000 * timed[-1].duration_ms // DEADLINE_PARTS // item_us,
        "the largest pack": PACK_ITEMS_MAX,
    }
    if inputs_left is not None:
        if items_min * item_us <= SPOT_RUN_US_MAX:
            share = max(-(-inputs_left // slots), items_min)
        else:  # once packs fill the queue, single tasks would not end the job sooner
            is_packed = is_spot_checked and any(task.items > 1 for task in timed)
            share = max(-(-inputs_left // covered_packs), PACK_ITEMS_MIN if is_packed else 0)
        bounds["the inputs that are left"] = max(share, run_us_min // item_us)
    return bounds


def choose_run_us(earlier: Sequence[MeasuredTask]) -> int:
    """The run time to state for each further input of a job; 0 if none is known. It is the lower
    median over the sellers, so that one of several cannot raise it by being slow.
    """
    timed = [task for task in earlier if task.run_us]
    packs = [task for task in timed if task.items > 1]
    by_executor: dict[bytes, list[MeasuredTask]] = {}
    for task in packs or timed:
        by_executor.setdefault(task.executor, []).append(task)
    run_us = max(1, median_low(map(_estimate_typical_us, by_executor.values()))) if timed else 0
    if len(timed) >= TIMED_TASKS_MIN:
        return run_us
    return min(run_us, EARLY_RUN_US_MAX)


def _estimate_typical_us(timed: Sequence[MeasuredTask]) -> int:
    """The run time of one item: the mean over packs if there are any, else the median of single
    runs, which may include the start of a worker process.
    """
    packs = [task for task in timed if task.items > 1]
    if packs:
        return sum(task.run_us for task in packs) // sum(task.items for task in packs)
    return sorted(task.run_us for task in timed)[len(timed) // 2]


def _estimate_mean_us(timed: Sequence[MeasuredTask]) -> int:
    """The mean run time of one item, for sizing packs. If a few items take most of the time, the
    median makes packs too long, and workers idle while the last packs end."""
    usual_us = _estimate_typical_us(timed)
    if any(task.items > 1 for task in timed):
        return usual_us
    mean_us = sum(task.run_us for task in timed) // len(timed)
    return max(usual_us, min(mean_us, SKEW_MAX * usual_us))
