"""The terms that a buyer's node chooses for a task: budget, check fee, deadline, lease, auction.

Budget and check fee follow from the sellers' asking prices (asks) for the task's input. None of
this is a consensus rule: the result is a task that the buyer could have submitted by hand.

The budget is the most that the seller may be paid, and the check fee is the pay of each checker.
The lease is the time allowed for a run. A quote is the complete set of terms. An award is the
outcome of an earlier auction, and a pack is a task with many inputs.
"""

from bisect import bisect_right
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Literal

from msgspec import UNSET
from msgspec.structs import replace

from crdt.facts import TaskTerms
from crdt.facts.tasks import Mechanism
from identity.errors import EconodeError
from identity.schema import U63_MAX
from protocols.agents.strategies import Cost, compute_ask, flatten_cost
from protocols.ledger.amounts import compute_share
from protocols.ledger.checking import WAYS, read_checking
from protocols.ledger.sampling import compute_spot_fine
from protocols.ledger.state import EconomyState
from protocols.ledger.task_terms import DURATION_MS_MAX, compute_escrow, compute_key_ms
from protocols.tasks import leases
from protocols.tasks.keys import compute_key_fees

UNKNOWN_ASK = 100
"""The ask that is assumed where no seller's prices are known."""
SPARE_FACTOR_MAX = 3
"""The check fee is raised by at most this factor to meet the asks of substitute checkers."""
MOVING_FACTOR_MAX = 10
"""A default budget exceeds an ask that moves by at most this factor: more takes the owner's yes."""
CEILING_MIN = 1_000
CEILING_SHARE = 100
"""Unless the buyer names a budget, a run costs at most CEILING_MIN credits, or 1/CEILING_SHARE of
the buyer's credits if that is more. Otherwise a lone seller could ask for all of them.
"""


@dataclass(frozen=True, slots=True)
class QuotedSeller:
    """A seller that may take a task. `cost` is None if its price list is not known; `hint` is then
    the price in its public profile (its card), or 0. With `is_moving`, its owner's code prices each
    task, and `cost` is only its latest price.
    """

    key: bytes
    is_member: bool
    cost: Cost | None
    hint: int = 0
    is_moving: bool = False


@dataclass(frozen=True, slots=True)
class SellerSupply:
    """The sellers of one capability, and the prices of its last awards. With `is_fuelled` the lease
    also sets the sandbox's instruction budget (fuel), so the node chooses no lease itself.
    """

    sellers: Sequence[QuotedSeller]
    recent: Sequence[int] = ()
    is_fuelled: bool = False

    def list_asks(
        self, input_bytes: int, lease_ms: int = 0, *, only_members: bool = False
    ) -> list[int]:
        """The sellers' known asking prices for a task with this input size and lease, ascending."""
        return sorted(
            compute_ask(seller.cost, input_bytes, lease_ms)
            for seller in self.sellers
            if seller.cost is not None and (seller.is_member or not only_members)
        )

    def has_moving_prices(self) -> bool:
        return any(seller.is_moving for seller in self.sellers)

    def has_time_prices(self) -> bool:
        return any(seller.cost and seller.cost.second_price for seller in self.sellers)

    def with_flat_prices(self, input_bytes: int, terms: TaskTerms) -> SellerSupply:
        """A copy in which each seller has one flat price: its price for a whole task with these
        terms and inputs of this size.
        """
        run_us = terms.run_us or 0
        items = terms.items or 1

        def flatten(seller: QuotedSeller) -> QuotedSeller:
            if (cost := seller.cost) and run_us and cost.second_price:
                cost = flatten_cost(cost, input_bytes, run_us, items)
            elif cost:
                cost = Cost(items * compute_ask(cost, input_bytes, terms.lease_ms))
            return QuotedSeller(
                seller.key, seller.is_member, cost, items * seller.hint, seller.is_moving
            )

        if not run_us and items == 1:
            return self
        recent = [items * price for price in self.recent]
        return SellerSupply(list(map(flatten, self.sellers)), recent, self.is_fuelled)

    def is_priced(self) -> bool:
        """Whether all sellers' prices are known, and at least one of the sellers is a member. A
        quote then need not guess any price.
        """
        is_known = all(seller.cost is not None and not seller.is_moving for seller in self.sellers)
        return is_known and any(seller.is_member for seller in self.sellers)

    def get_median_price(self) -> int | None:
        """The median price of the recent auctions; None if there were none."""
        if self.recent:
            return sorted(self.recent)[len(self.recent) // 2]
        return None


@dataclass(frozen=True, slots=True)
class RequestedTerms:
    """The terms that a buyer asked for. The node chooses each field that is None. `terms.mechanism`
    is ignored in favour of `mechanism`.
    """

    input_bytes: int
    terms: TaskTerms
    budget: int | None = None
    duration_ms: int | None = None
    mechanism: Mechanism | None = None


@dataclass(frozen=True, slots=True)
class TaskQuote:
    """The complete terms of a task. `asks`: the known asks for it, ascending."""

    budget: int
    duration_ms: int
    terms: TaskTerms
    asks: tuple[int, ...]


class TooExpensive(EconodeError):
    """A run costs `asked` credits, but the node spends at most `ceiling` without approval."""

    def __init__(self, asked: int, ceiling: int) -> None:
        super().__init__(
            f"agents ask up to {asked} credits for a run of this input, and the node agrees to at "
            f"most {ceiling} by itself"
        )
        self.asked = asked
        self.ceiling = ceiling


def make_quote(state: EconomyState, supply: SellerSupply, wanted: RequestedTerms) -> TaskQuote:
    """Choose the terms that the buyer left open."""
    parameters = state.parameters
    rules_version = state.committee.semantics
    terms = wanted.terms
    supply = supply.with_flat_prices(wanted.input_bytes, terms)
    asks = supply.list_asks(wanted.input_bytes, terms.lease_ms)
    budget = wanted.budget or choose_budget(supply, wanted.input_bytes, terms)
    if terms.checks and not read_checking(terms).admits_any_pair:
        budget = _cap_budget_by_minimum_bond(state, asks, budget)
    duration_ms = wanted.duration_ms or choose_duration_ms(state, terms)
    terms = replace(terms, mechanism=wanted.mechanism or choose_mechanism(state, supply))
    terms = add_check_fee(state, supply, wanted.input_bytes, terms, state.committee.f)
    if not supply.is_fuelled:
        terms = leases.choose_terms(parameters, rules_version, terms, duration_ms)
    return TaskQuote(budget, duration_ms, terms, tuple(asks))


def make_affordable_quote(
    state: EconomyState, payer: bytes | None, supply: SellerSupply, wanted: RequestedTerms
) -> TaskQuote:
    """Like `make_quote`, but lowers a budget that is so high that the task would fail.

    That happens if `payer` has too few credits for the escrow. Before version 5 of the rules it
    also happens if the sellers cannot afford their deposits, which grow with the budget. The lower
    budget still covers the asks, as far as the payer's credits allow.
    """
    quote = make_quote(state, supply, wanted)
    if supply.has_moving_prices() and not (wanted.budget or quote.terms.votes):
        # The margin for a price that moves must not by itself need the buyer's approval.
        ceiling = CEILING_MIN if payer is None else compute_ceiling(state, payer, None)
        budget = min(quote.budget, max(ceiling, quote.asks[0]))
        quote = TaskQuote(budget, quote.duration_ms, quote.terms, quote.asks)
    parameters = state.parameters
    owned = U63_MAX if payer is None else _count_owned(state, payer, "escrow")
    deposits = compute_share(quote.budget, parameters.deposit_ppm) * parameters.awards_active_max
    top_two_balances = sorted(
        _count_owned(state, seller.key, "locked") for seller in supply.sellers
    )[-2:]
    has_deposits = not state.committee.rules.deposits_by_price and not quote.terms.votes
    is_too_large = compute_max_cost(state, quote.terms, quote.budget) > owned
    if not quote.asks:
        return quote
    sellers_lack_deposits = has_deposits and deposits > top_two_balances[0]
    if not is_too_large and not sellers_lack_deposits:
        return quote
    sellers_paid = count_paid_sellers(quote.terms)
    supply = supply.with_flat_prices(wanted.input_bytes, wanted.terms)
    enough = max(
        quote.asks[-1] * sellers_paid, choose_budget(supply, wanted.input_bytes, wanted.terms)
    )
    budget = min(quote.budget, enough, fit_budget(state, quote.terms, owned))
    if budget < quote.asks[0] * sellers_paid:
        return quote
    return TaskQuote(budget, quote.duration_ms, quote.terms, quote.asks)


def multiply_quote(quote: TaskQuote, items: int) -> TaskQuote:
    """The terms of a pack of `items` inputs, each with the terms of `quote`."""
    fee = quote.terms.check_fee
    fee = UNSET if fee is UNSET else min(fee * items, U63_MAX)
    terms = replace(quote.terms, items=items, check_fee=fee)
    asks = tuple(ask * items for ask in quote.asks)
    return TaskQuote(min(quote.budget * items, U63_MAX), quote.duration_ms, terms, asks)


def quote_pack(
    state: EconomyState, supply: SellerSupply, wanted: RequestedTerms, quote: TaskQuote, items: int
) -> TaskQuote:
    """Like `multiply_quote`, but a price by time is rounded up once for the whole pack, instead of
    once for each item.
    """
    multiplied = multiply_quote(quote, items)
    if not quote.terms.run_us:
        return multiplied
    size = wanted.input_bytes
    terms = multiplied.terms
    supply = supply.with_flat_prices(size, terms)
    if wanted.terms.check_fee is UNSET and terms.check_fee is not UNSET:
        pack_terms = add_check_fee(
            state, supply, size, replace(terms, check_fee=UNSET), state.committee.f
        )
        terms = replace(terms, check_fee=min(terms.check_fee, pack_terms.check_fee or 0))
    budget = (
        multiplied.budget
        if wanted.budget
        else min(multiplied.budget, choose_budget(supply, size, terms))
    )
    return TaskQuote(budget, multiplied.duration_ms, terms, tuple(supply.list_asks(size)))


def choose_mechanism(state: EconomyState, supply: SellerSupply) -> Mechanism:
    """Choose a second-price auction, unless the rules would then pay a lone seller the whole
    budget. In that case choose a first-price auction.
    """
    is_lone = not state.committee.rules.lone_bid_pays_itself and len(supply.sellers) == 1
    return "first_price" if is_lone else "vickrey"


def choose_duration_ms(state: EconomyState, terms: TaskTerms) -> int:
    """The time until the deadline: the default, or enough for two full attempts if that is more."""
    parameters = state.parameters
    run_ms = (
        2 * parameters.bid_phase_ms
        + terms.lease_ms
        + compute_key_ms(parameters, terms)
        + terms.grace_ms
    )
    usual_ms = leases.choose_duration_ms(state.committee.semantics)
    return min(max(usual_ms, 2 * run_ms), DURATION_MS_MAX)


def choose_budget(supply: SellerSupply, input_bytes: int, terms: TaskTerms) -> int:
    """The default budget: 1.5 times the second lowest ask, or a lone seller's ask. Where a
    price moves, it is twice that ask, or up to MOVING_FACTOR_MAX times if that reaches UNKNOWN_ASK
    or the recent awards' median.

    In a voted task several randomly drawn sellers share the budget, so each share is made large
    enough to cover that many sellers' asks.
    """
    asks = supply.list_asks(input_bytes, terms.lease_ms)
    if terms.votes:
        seats = terms.votes.seats_max
        return min(
            seats * _choose_acceptable_price(supply, asks, seats, input_bytes, terms), U63_MAX
        )
    if not asks:
        return _guess_ask(supply, asks, input_bytes, terms)
    if supply.has_moving_prices():
        guess = max(UNKNOWN_ASK * (terms.items or 1), supply.get_median_price() or 0)
        ask = _get_second_lowest(asks)
        return min(max(2 * ask, guess), MOVING_FACTOR_MAX * ask, U63_MAX)
    # Prices by time may rise while the task waits, so even a lone seller's ask gets a margin. That
    # costs nothing, since a lone seller is paid only its bid.
    if terms.run_us:
        return min(_get_second_lowest(asks) * 3 // 2 + 1, U63_MAX)
    if len(supply.sellers) == 1:
        return asks[0]
    return min(_get_second_lowest(asks) * 3 // 2, U63_MAX)


def _get_second_lowest(asks: Sequence[int]) -> int:
    """The second of the ascending `asks`, or the only one."""
    return asks[1] if len(asks) > 1 else asks[0]


def _cap_budget_by_minimum_bond(state: EconomyState, asks: Sequence[int], budget: int) -> int:
    """Lower the budget of a task with spot checks, so that enough sellers are invited.

    The fine for a wrong result grows with the budget, and only sellers whose bonds (locked credits)
    cover the fine are invited. If the two lowest asks allow it, the budget is capped at the amount
    whose fine the minimum bond covers. Otherwise it is capped at 1.5 times the second lowest ask.
    """
    if not asks:
        return budget
    covered_budget = state.parameters.bond_min // compute_spot_fine(1, 1)
    second_lowest_ask = _get_second_lowest(asks)
    return min(
        budget,
        covered_budget if second_lowest_ask <= covered_budget else second_lowest_ask * 3 // 2,
    )


def add_check_fee(
    state: EconomyState, supply: SellerSupply, input_bytes: int, terms: TaskTerms, spares: int = 0
) -> TaskTerms:
    """`terms` with a check fee that enough checkers or judges accept, if the rules have such fees.
    It also covers `spares` more members, who stand in for absent ones, unless they ask far more.
    """
    is_checked = WAYS[terms.verification].has_checkers
    if not state.committee.rules.check_fees or not is_checked or terms.check_fee is not UNSET:
        return terms
    needed = state.books.agreeing_min
    members = sum(seller.is_member for seller in supply.sellers)
    allows_non_members = terms.or_judged or bool(terms.checks)
    only_members = WAYS[terms.verification].reruns and (members >= needed or not allows_non_members)
    checkers = [seller for seller in supply.sellers if seller.is_member or not only_members]
    asks = supply.list_asks(input_bytes, terms.lease_ms, only_members=only_members)
    fee = _choose_acceptable_price(
        SellerSupply(checkers, supply.recent), asks, needed, input_bytes, terms
    )
    substitute_fees = (
        [_add_tenth(ask) for ask in asks[needed : needed + spares]] if only_members else []
    )
    fee = max([fee, *(price for price in substitute_fees if price <= SPARE_FACTOR_MAX * fee)])
    return replace(terms, check_fee=fee)


def compute_ceiling(state: EconomyState, buyer: bytes, budget: int | None) -> int:
    """The most that a run may cost without the buyer's approval. `budget` is the budget that the
    buyer named, if any.
    """
    owned = _count_owned(state, buyer, "escrow")
    return max(CEILING_MIN, owned // CEILING_SHARE, _add_tenth(budget or 0))


def check_ceiling(
    state: EconomyState, buyer: bytes, wanted: RequestedTerms, quote: TaskQuote
) -> None:
    """Raises TooExpensive if the node chose a budget or fee that needs the buyer's approval."""
    ceiling = compute_ceiling(state, buyer, wanted.budget)
    chosen = [] if wanted.budget else [quote.budget // count_paid_sellers(quote.terms)]
    if wanted.terms.check_fee is UNSET:
        chosen.append(quote.terms.check_fee or 0)
    if max(chosen, default=0) > ceiling:
        raise TooExpensive(max(chosen), ceiling)


def count_paid_sellers(terms: TaskTerms) -> int:
    """The number of sellers that share a task's budget."""
    return terms.votes.seats_max if terms.votes else 1


def compute_max_cost(state: EconomyState, terms: TaskTerms, budget: int) -> int:
    """The free credits that one task needs: its escrow, and the fees of opening it and of giving
    its keys."""
    fees = state.parameters.operation_fee + compute_key_fees(state, terms)
    return compute_escrow(state.parameters, state.committee.n, budget, terms) + fees


def fit_budget(state: EconomyState, terms: TaskTerms, total: int) -> int:
    """The largest budget of a task that cannot cost more than `total` in all, perhaps 0."""
    return bisect_right(range(1, total + 1), total, key=lambda n: compute_max_cost(state, terms, n))


def _count_owned(state: EconomyState, key: bytes, bucket: Literal["escrow", "locked"]) -> int:
    """An account's free credits plus its credits in the bucket `bucket`, which it may get back."""
    if bucket == "escrow":
        return min(state.books.count_task_credits(key), U63_MAX)
    return min(state.stake.get(key, "free") + state.stake.get(key, bucket), U63_MAX)


def _choose_acceptable_price(
    supply: SellerSupply, asks: Sequence[int], needed: int, input_bytes: int, terms: TaskTerms
) -> int:
    """A price that `needed` sellers accept: 10 % above the `needed`th lowest ask, or above the
    median ask if that is higher. It is guessed if too few asks are known.
    """
    needed = max(1, min(needed, len(supply.sellers)))
    if len(asks) < needed:
        return _add_tenth(_guess_ask(supply, asks, input_bytes, terms))
    return _add_tenth(max(asks[needed - 1], asks[len(asks) // 2]))


def _guess_ask(
    supply: SellerSupply, asks: Sequence[int], input_bytes: int, terms: TaskTerms
) -> int:
    """A generous guess at the ask of a seller that publishes no price list. By default such sellers
    charge one credit for each KiB of input.
    """
    per_second = 1 if supply.is_fuelled else 0
    by_cards = (
        compute_ask(
            Cost(seller.hint, per_kib=1, per_second=per_second), input_bytes, terms.lease_ms
        )
        for seller in supply.sellers
        if seller.cost is None and seller.hint
    )
    by_others = 2 * asks[-1] if asks else UNKNOWN_ASK
    return min(max(by_others, supply.get_median_price() or 0, min(by_cards, default=0)), U63_MAX)


def _add_tenth(amount: int) -> int:
    return min(amount + -(-amount // 10), U63_MAX)
