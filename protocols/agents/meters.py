"""Chooses the spending limits of metered tasks, which pay for the time that their run takes.

A task states an expected run time. Its budget (the most for the seller) and its check fee (the pay
of each checker) cover that time. A run may be far longer, so the buyer's node puts a reserve into
escrow, too. The reserve takes only spare credits, and returns if unused. The task's `Meter` holds
the highest prices per second, and the highest totals.
"""

from collections.abc import Sequence

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import TaskTerms
from crdt.facts.tasks import Meter
from identity.schema import U63_MAX
from protocols.agents.quotes import (
    Seller,
    Supply,
    Wanted,
    add_check_fee,
    choose_budget,
    compute_ceiling,
    compute_most,
)
from protocols.agents.strategies import Cost
from protocols.economy.operations.operation import TaskSpec
from protocols.economy.state import EconomyState
from protocols.economy.task_terms import compute_time_price

LATER_TASKS, LATER_IN_LIMIT = 32, 4
"""Keep reserves from using up the credits that later tasks need. The account's spare credits are
shared out as if LATER_TASKS more tasks were to follow. The spending limit of a job or an access
token is shared out as if LATER_IN_LIMIT more tasks were to follow.
"""


def add_stated_time(state: EconomyState, supply: Supply, terms: TaskTerms) -> TaskTerms:
    """Give terms without an expected run time a default one, because only a task that states a run
    time can pay by time. The default is the longest time for which no seller's price by time
    exceeds its flat price.
    """
    if terms.run_us or terms.votes or not state.committee.rules.paid_by_time:
        return terms
    costs = (each.cost for each in supply.sellers if each.cost and each.cost.second_price)
    times = [min(max(1, each.base * 10**12 // each.second_price), U63_MAX) for each in costs]
    return replace(terms, run_us=min(times)) if times else terms


def add_meter(state: EconomyState, supply: Supply, wanted: Wanted, terms: TaskTerms) -> TaskTerms:
    """Add the highest prices per second to the quoted `terms`, without a reserve yet. They are
    chosen like the budget and check fee. A budget or fee that the buyer named stays the only limit.
    """
    rates = Supply(
        [
            Seller(each.key, each.is_member, Cost(cost.second_price, margin_ppm=cost.margin_ppm))
            for each in supply.sellers
            if (cost := each.cost) and cost.second_price
        ]
    )
    if not (state.committee.rules.paid_by_time and terms.run_us and rates.sellers):
        return terms
    rate = choose_budget(rates, 0, terms)
    checked = add_check_fee(state, rates, 0, replace(terms, check_fee=UNSET), state.committee.f)
    has_chosen_fee = wanted.terms.check_fee is UNSET and terms.check_fee is not UNSET
    check_rate = max(rate, checked.check_fee or 0) if has_chosen_fee else None
    return replace(terms, meter=Meter(0, 0, None if wanted.budget else rate, check_rate))


def count_spare(state: EconomyState, buyer: bytes) -> int:
    """The buyer's free credits that may go into reserves. Half of its credits, counting those in
    its tasks' escrow, are kept for other uses.
    """
    return state.stake.get(buyer, "free") - state.books.count_task_credits(buyer) // 2


def add_reserves(
    state: EconomyState, buyer: bytes, specs: Sequence[TaskSpec], spare: int, limit: int = U63_MAX
) -> list[TaskSpec]:
    """Add to each task as large a reserve as its share of the credits allows.

    The tasks share the account's `spare` credits, within the spending `limit` of a job or a token.
    """
    least = sum(compute_most(state, x.terms, x.budget) for x in specs)
    count = len(specs)
    share = min(
        (spare - least) // (count + LATER_TASKS), (limit - least) // (count + LATER_IN_LIMIT)
    )
    return [_add_reserve(state, buyer, each, max(0, share)) for each in specs]


def _add_reserve(state: EconomyState, buyer: bytes, spec: TaskSpec, share: int) -> TaskSpec:
    """Add a reserve for a run until the deadline. It takes at most `share` more credits, and stays
    within the most that the node spends on a run without approval.
    """
    if not (meter := spec.terms.meter):
        return spec
    ceiling = compute_ceiling(state, buyer, None if meter.rate_max else spec.budget)
    price_max, fee_max = (
        min(ceiling, compute_time_price(rate or 0, 1_000 * spec.duration_ms, 1))
        for rate in (meter.rate_max, meter.check_rate_max)
    )
    fee = spec.terms.check_fee or 0
    price_more = max(0, price_max - spec.budget)
    fee_more = max(0, fee_max - fee)

    def extend(price: int, check_fee: int) -> TaskTerms:
        limits = replace(meter, price_max=spec.budget + price, fee_max=fee + check_fee)
        return replace(spec.terms, meter=limits)

    least = compute_most(state, spec.terms, spec.budget)
    while (more := compute_most(state, extend(price_more, fee_more), spec.budget) - least) > share:
        price_more = price_more * share // more
        fee_more = fee_more * share // more
    return replace(spec, terms=extend(price_more, fee_more))
