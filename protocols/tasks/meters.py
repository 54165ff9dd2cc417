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
from protocols.agents.strategies import Cost
from protocols.ledger.operations.operation import TaskSpec
from protocols.ledger.state import EconomyState
from protocols.ledger.task_terms import compute_time_price
from protocols.tasks.quotes import (
    QuotedSeller,
    RequestedTerms,
    SellerSupply,
    add_check_fee,
    choose_budget,
    compute_ceiling,
    compute_max_cost,
)

_MILLIONTHS_TIMES_US = 10**12
"""Converts credits, divided by a price in millionths of a credit per second, to microseconds."""
LATER_TASKS = 32
LATER_IN_LIMIT = 4
"""Keep reserves from using up the credits that later tasks need. The account's spare credits are
shared out as if LATER_TASKS more tasks were to follow. The spending limit of a job or an access
token is shared out as if LATER_IN_LIMIT more tasks were to follow.
"""


def add_default_run_time(state: EconomyState, supply: SellerSupply, terms: TaskTerms) -> TaskTerms:
    """Give terms without an expected run time a default one, because only a task that states a run
    time can pay by time. The default is the longest time for which no seller's price by time
    exceeds its flat price.
    """
    if terms.run_us or terms.votes or not state.committee.rules.paid_by_time:
        return terms
    costs = (seller.cost for seller in supply.sellers if seller.cost and seller.cost.second_price)
    break_even_us = (cost.base * _MILLIONTHS_TIMES_US // cost.second_price for cost in costs)
    times = [min(max(1, run_us), U63_MAX) for run_us in break_even_us]
    return replace(terms, run_us=min(times)) if times else terms


def add_meter(
    state: EconomyState, supply: SellerSupply, wanted: RequestedTerms, terms: TaskTerms
) -> TaskTerms:
    """Add the highest prices per second to the quoted `terms`, without a reserve yet. They are
    chosen like the budget and check fee. A budget or fee that the buyer named stays the only limit.
    """
    # Treat each price per second as a flat price, so that the same functions can choose the rates.
    rates = SellerSupply(
        [
            QuotedSeller(
                seller.key, seller.is_member, Cost(cost.second_price, margin_ppm=cost.margin_ppm)
            )
            for seller in supply.sellers
            if (cost := seller.cost) and cost.second_price
        ]
    )
    if not (state.committee.rules.paid_by_time and terms.run_us and rates.sellers):
        return terms
    rate = choose_budget(rates, 0, terms)
    terms_with_fee = add_check_fee(
        state, rates, 0, replace(terms, check_fee=UNSET), state.committee.f
    )
    has_chosen_fee = wanted.terms.check_fee is UNSET and terms.check_fee is not UNSET
    check_rate = max(rate, terms_with_fee.check_fee or 0) if has_chosen_fee else None
    return replace(terms, meter=Meter(0, 0, None if wanted.budget else rate, check_rate))


def count_spare_credits(state: EconomyState, buyer: bytes) -> int:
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
    base_cost = sum(compute_max_cost(state, spec.terms, spec.budget) for spec in specs)
    count = len(specs)
    share = min(
        (spare - base_cost) // (count + LATER_TASKS),
        (limit - base_cost) // (count + LATER_IN_LIMIT),
    )
    return [_add_reserve(state, buyer, spec, max(0, share)) for spec in specs]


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
    extra_price = max(0, price_max - spec.budget)
    extra_fee = max(0, fee_max - fee)

    def extend(price: int, check_fee: int) -> TaskTerms:
        limits = replace(meter, price_max=spec.budget + price, fee_max=fee + check_fee)
        return replace(spec.terms, meter=limits)

    base_cost = compute_max_cost(state, spec.terms, spec.budget)
    while True:
        terms = extend(extra_price, extra_fee)
        extra_cost = compute_max_cost(state, terms, spec.budget) - base_cost
        if extra_cost <= share:
            return replace(spec, terms=terms)
        extra_price = extra_price * share // extra_cost
        extra_fee = extra_fee * share // extra_cost
