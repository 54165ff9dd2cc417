"""Computes what sellers and checkers earn when a task pays for the time used (the rule
`paid_by_time`).

The buyer states an expected run time, and bids and the check fee refer to that time. A party
(seller or checker) that prices by time is then paid at that rate for the time that it reports,
within three bounds: the time that passed by the committee's clock, twice the time of the slowest
other party, and the task's escrow. If there are too few other parties, their times are no bound,
since the buyer may control them all; more checkers are drawn instead.

Amounts are exact to a millionth of a credit. The fraction of a credit that a payment leaves over is
added to the party's next one, so many short runs cost as much as one long run.
"""

from collections.abc import Iterable

from crdt.facts import Metered
from crdt.facts.tasks import PackRoot
from identity.schema import U63_MAX
from protocols.genesis import PPM
from protocols.ledger.amounts import Part
from protocols.ledger.books import Books
from protocols.ledger.sampling import WORKERS_DRAWN
from protocols.ledger.task_model import Reading, Task
from protocols.ledger.task_rules.packs import prorate
from protocols.ledger.task_rules.room import is_handpicked, measure_item
from protocols.ledger.task_terms import (
    compute_check_fee,
    compute_fee_max,
    compute_time_price,
    get_price_max,
)

CLOCK_SLACK_MS = 2_000
"""A reported run may be this much longer than the time that passed by the committee's clock,
because a batch's time lags behind real time."""
SLOWER_MAX = 2
START_US = 1_000_000
"""A party is paid for at most SLOWER_MAX times the slowest other run, plus START_US for startup."""
UNEVEN_MAX = 2
"""A sample is paid as if its items were at most this many times as long as the task's mean."""


def begin(books: Books, task: Task) -> None:
    """Record the winning seller's price per second. Call this when the task is awarded."""
    assert task.executor is not None
    if task.is_metered:
        task.readings[task.executor] = _make_reading(books, task, task.executor, task.price)


def note_run(books: Books, task: Task, party: bytes, run_us: int) -> None:
    """Keep the time that a party reports with its sealed result; 0 if it reports none."""
    if not task.is_metered:
        return
    if party not in task.readings:
        fee = compute_check_fee(books.get_parameters(task), task.terms, task.budget)
        task.readings[party] = _make_reading(books, task, party, fee)
    reading = task.readings[party]
    elapsed_us = _compute_elapsed_us(books, task, party)
    reading.run_us = min(reading.run_us + run_us, elapsed_us)
    if party != task.executor or not reading.rate:
        return
    reading.is_guessed = not run_us
    reading.run_us = reading.run_us or min(_get_stated_us(task), elapsed_us)
    # Fines are computed from `task.price`, so raise it to what the reported time could earn.
    claimed = -(-_compute_pay_micro(reading, reading.run_us) // PPM)
    task.price = max(task.price, min(claimed, get_price_max(task.terms, task.budget)))
    if task.checking.is_unchecked:  # its buyer must know the price before it answers
        bill_executor(books, task)


def is_paid_by_time(task: Task, party: bytes | None) -> bool:
    """Whether the party is paid for its time, and not a flat price."""
    return party in task.readings and task.readings[party].rate > 0


def needs_witnesses(books: Books, task: Task) -> bool:
    """Whether more checkers are needed: a party claims over a credit's worth of time beyond what
    the others' times allow, but those others are too few to be believed.
    """
    for party, reading in task.readings.items():
        times = _list_other_times(books, task, party)
        if reading.rate and times and not _are_enough(books, task, times):
            allowed_us = min(reading.run_us, _compute_allowed_us(max(times)))
            excess_us = reading.run_us - allowed_us
            one_credit = PPM * PPM  # millionths of a credit, times microseconds in a second
            if reading.rate * excess_us > one_credit:
                return True
    return False


def bill_executor(books: Books, task: Task) -> int:
    """The price of the seller's run. A round has one bill, however often this is called."""
    assert task.executor is not None
    if not is_paid_by_time(task, task.executor):
        return task.price
    reading = task.readings[task.executor]
    if reading.billed is not None:
        return reading.billed
    run_us = _compute_billable_us(books, task, task.executor)
    return _bill(books, task, task.executor, run_us, get_price_max(task.terms, task.budget))


def bill_cancelled(books: Books, task: Task, held_ms: int) -> int:
    """Bill a cancelled task: a seller that prices by time is paid for the time that it held it."""
    assert task.executor is not None
    run_us = min(1_000 * held_ms, U63_MAX)
    return _bill(books, task, task.executor, run_us, get_price_max(task.terms, task.budget))


def bill_checker(
    books: Books, task: Task, party: bytes, flat_fee: int, pay_max: int = U63_MAX
) -> int:
    """The fee of a checker or judge, at most `pay_max`. It is `flat_fee` unless the party prices by
    time. Such a party that reports no time, as judges do, is paid for the seller's time, or else
    for the time that the task states."""
    if not is_paid_by_time(task, party):
        return min(flat_fee, pay_max)
    assert task.executor is not None
    if task.readings[party].billed is not None:  # its first bill covered all of its checks
        return 0
    executed_us = _compute_billable_us(books, task, task.executor)
    stated_us = min(_get_stated_us(task), _compute_elapsed_us(books, task, task.executor))
    run_us = _compute_billable_us(books, task, party) or executed_us or stated_us
    if not _has_run_all(task, party):  # its sample cannot take longer than the whole task
        run_us = min(run_us, _compute_allowed_us(max(executed_us, _get_stated_us(task))))
    pay_max = min(pay_max, compute_fee_max(books.get_parameters(task), task.terms, task.budget))
    return _bill(books, task, party, run_us, pay_max)


def bill_sample(
    books: Books, task: Task, party: bytes, runs: int, flat_fee: int, pay_max: int
) -> int:
    """The fee of a checker that has run `runs` items, for which `flat_fee` is the flat fee."""
    if task.rules.measured_checks and is_paid_by_time(task, party):
        reading = task.readings[party]
        has_measured_time = bool(runs and reading.run_us)
        if not has_measured_time and reading.billed is None:
            reading.fixed = reading.fixed if runs else 0
            stated_us = min(
                runs * (task.terms.run_us or 0), _compute_elapsed_us(books, task, party)
            )
            return _bill(books, task, party, stated_us, min(flat_fee, pay_max))
        if not _has_run_all(task, party):
            assert task.executor is not None
            whole_us = max(task.readings[task.executor].run_us, _get_stated_us(task))
            share_us = whole_us * runs // task.items
            reading.run_us = min(reading.run_us, _compute_allowed_us(UNEVEN_MAX * share_us))
    return bill_checker(books, task, party, flat_fee, pay_max)


def pay_checkers(
    books: Books, task: Task, checkers: Iterable[bytes], flat_fee: int, reserve: int = 0
) -> list[Part]:
    """Take each checker's pay from the escrow, and leave `reserve` credits there. Long checks in
    earlier rounds may have used up the escrow that flat fees would have left."""
    parts: list[Part] = []
    for key in checkers:
        pay_max = max(0, task.escrow - reserve) if task.is_metered else flat_fee
        paid = bill_checker(books, task, key, flat_fee, pay_max)
        task.escrow -= paid
        parts.append((task.requester, "escrow", key, "free", paid))
    return parts


def drop_left_out(task: Task, pack: PackRoot | None) -> None:
    """Reduce each party's size-based price by the share of items that were not run. The reported
    times need no correction: they include only items that ran."""
    for party, reading in task.readings.items():
        full_price = _compute_pay_micro(reading, 0)
        reading.fixed = prorate(task, pack, reading.fixed)
        # Billed before the result was revealed.
        if party == task.executor and reading.billed is not None:
            discount = (full_price - _compute_pay_micro(reading, 0)) // PPM
            reading.billed = max(0, reading.billed - discount)


def _bill(books: Books, task: Task, party: bytes, run_us: int, pay_max: int) -> int:
    reading = task.readings[party]
    agent = books.agents[party]
    due = min(_compute_pay_micro(reading, run_us), pay_max * PPM)
    reading.billed, agent.carried = divmod(agent.carried + due, PPM)
    books.emit(
        Metered(task=task.id, round=task.round, party=party, run_us=run_us, price=reading.billed)
    )
    return reading.billed


def _compute_pay_micro(reading: Reading, run_us: int) -> int:
    """The party's pay for `run_us`, in millionths of a credit: the price by its own formula, scaled
    by the ratio of the agreed price to its quote. If the auction raised the price above the quote,
    the surplus is capped at its amount for the stated time."""
    list_price = reading.fixed + reading.rate * run_us // PPM
    surplus = max(0, reading.agreed - reading.quote) * PPM
    return min(list_price * reading.agreed // reading.quote, list_price + surplus)


def _make_reading(books: Books, task: Task, party: bytes, agreed: int) -> Reading:
    """The party's present prices, for a task that pays it `agreed` for the stated time."""
    agent = books.agents[party]
    is_executor = party == task.executor
    rate = next(
        (offered.second_price for offered in agent.capabilities if offered.id == task.capability), 0
    )
    if not rate:
        return Reading()
    fixed = 0
    markup_ppm = PPM
    if quote := next(
        (offered for offered in agent.quotes if offered.capability == task.capability), None
    ):
        kib, mib = measure_item(task)
        fixed = task.items * (quote.per_kib * kib + quote.per_mib * mib)
        markup_ppm += quote.margin_ppm
    quoted = (
        (fixed + compute_time_price(rate, task.terms.run_us or 0, task.items)) * markup_ppm // PPM
    )
    rate = rate * markup_ppm // PPM
    if meter := task.terms.meter:
        rate_max = meter.rate_max if is_executor else meter.check_rate_max
        if rate_max:
            rate = min(rate, rate_max)
    if not is_executor:
        agreed = min(agreed, quoted)
        fixed = fixed if _has_run_all(task, party) else 0
    return Reading(
        rate=min(rate, U63_MAX),
        fixed=min(fixed * markup_ppm, U63_MAX),
        quote=min(quoted, U63_MAX),
        agreed=agreed,
    )


def _compute_elapsed_us(books: Books, task: Task, party: bytes) -> int:
    """The longest that the party can have run. In a later round it may reuse an earlier run."""
    began_ms = task.awarded_ms if party == task.executor else task.committed_ms
    if task.failures or began_ms is None:
        began_ms = task.opened_ms
    return min(1_000 * (books.time_ms - began_ms + CLOCK_SLACK_MS), U63_MAX)


def _compute_billable_us(books: Books, task: Task, party: bytes) -> int:
    run_us = task.readings[party].run_us
    times = _list_other_times(books, task, party)
    if _are_enough(books, task, times):
        return min(run_us, _compute_allowed_us(max(times)))
    return run_us


def _list_other_times(books: Books, task: Task, party: bytes) -> list[int]:
    """The run times of the other parties that ran all items; the time of a sample says nothing
    about the remaining items. Only members' times count, unless non-members check the task and the
    buyer did not pick them."""
    others = [
        key
        for key, reading in task.readings.items()
        if key != party and reading.run_us and not reading.is_guessed and _has_run_all(task, key)
    ]
    if others and (not task.checking.draws_workers or is_handpicked(books, task)):
        others = list(filter(books.committee.is_member, others))
    return [task.readings[key].run_us for key in others]


def _has_run_all(task: Task, party: bytes) -> bool:
    is_sampling = task.items > 1 and task.checking.get_sampled(task.terms) == "items"
    return party == task.executor or not is_sampling or task.checking.name == "all_within_tolerance"


def _are_enough(books: Books, task: Task, times: list[int]) -> bool:
    """Whether enough other parties reported `times` to limit a party's own time. A buyer may own
    any number of non-member checkers, so more are required than the first draw gives."""
    first_draw = WORKERS_DRAWN if task.checking.draws_workers else 1
    return len(times) > max(first_draw, books.committee.f)


def _compute_allowed_us(other_us: int) -> int:
    return SLOWER_MAX * other_us + START_US


def _get_stated_us(task: Task) -> int:
    return min((task.terms.run_us or 0) * task.items, U63_MAX)
