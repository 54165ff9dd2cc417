"""Finds the seller for a direct call: one that the buyer can afford, and that is ready for it.

A seller is ready once it has a session with this buyer, and enough cover (prepaid credits) for the
call. A `CallExperience` holds this buyer's experience with one seller. Prices are in millionths of
a credit.
"""

from abc import ABC, abstractmethod
from collections import Counter
from dataclasses import dataclass, field
from functools import partial

import trio

from econode.text.quantities import format_count
from identity.keys import compute_peer_id
from node.calls.debts import Debts
from node.calls.exchanges import Supplier
from node.calls.market import FRESH_SECONDS, UNREACHED, CallMarket, QuoteCollector
from node.calls.orders import CallOrder
from node.calls.prepayments import ORDER_SECONDS_MAX, Prepayments
from node.calls.spending import Spending
from node.calls.suppliers import PING_SECONDS, Suppliers
from node.calls.wire import CallWire
from node.grants.purse import Asker
from node.machine.beat import read_trio_ms
from node.place import NodeContext
from node.problem import Problem
from node.services.agreed_prices import AgreedPrices, price_call, suggest_accepting
from node.services.avoided import AVOIDED, suggest_unavoiding
from protocols.bounded import put_newest
from protocols.calls import routing
from protocols.calls.limits import fit_limits, plan_initial_ceiling
from protocols.calls.metering import ByteMeter, Limits, TokenMeter
from protocols.calls.rates import MICRO, Rates, compute_max_price, round_up
from protocols.calls.routing import CallExperience

CONVERSATIONS_MAX = 16_384
TRIES_PER_SELLER = 2
_WAIT_SECONDS = 0.25
_REQUOTE_SECONDS = 0.5


@dataclass(slots=True)
class SellerSearch:
    """The state of one call's search for a seller."""

    order: CallOrder
    market: CallMarket
    asker: Asker | None
    meter: ByteMeter
    started_at: float = field(default_factory=trio.current_time)
    tries: Counter[bytes] = field(default_factory=Counter)
    limits: dict[bytes, Limits | None] = field(default_factory=dict)
    """By seller: the token limits with which the call was last priced, and which are sent
    with it.
    """
    budgets: dict[bytes, int] = field(default_factory=dict)
    """By seller at which the payment would grow with the answer: the most that could be spent."""
    overdue: set[bytes] = field(default_factory=set)
    """The sellers that were silent for longer than the order allows. If one of them still sends a
    bill, that does not count as a success in its record.
    """
    initial_pauses_ms: dict[bytes, int] = field(default_factory=dict)
    """By seller: the time at which its pause ended when this search first saw it. If its record
    later shows a later time, the seller has failed during the search.
    """
    uncovered_since: float | None = None
    """The time since which this call has waited for a session or cover at the best seller. It is
    reset while other calls are under way there.
    """
    rejected: tuple[CallExperience, Problem] | None = None
    """The first seller that rejected the input, and the error for the caller. A rejection is
    unsigned and costs the seller nothing, so a second seller is asked before it is believed.
    """
    second_price_max: int | None = None
    lowest_price_over_limit: int | None = None
    """The lowest price among the sellers that cost more than the owner's limit, `[calls]
    credits_max`; None if no seller does.
    """

    dear_seller: bytes | None = None
    """A seller whose price takes a new yes."""

    plain: set[bytes] = field(default_factory=set)
    """The sellers that have failed at the order's preferred input."""

    _began_ms: int = field(default_factory=read_trio_ms)
    _variant_meter: ByteMeter | None = None

    def choose_input(self, record: CallExperience) -> tuple[bytes, ByteMeter]:
        """The input that a seller gets, and the meter by which to price it."""
        preferred = self.order.preferred if self.gets_preferred(record) else None
        variant = self.order.message or preferred
        if variant is None:
            return self.order.data, self.meter
        self._variant_meter = self._variant_meter or self.order.make_meter(variant)
        return variant, self._variant_meter

    def gets_preferred(self, record: CallExperience) -> bool:
        is_plain = record.seller in self.plain or self._began_ms < record.plain_until_ms
        return self.order.preferred is not None and not is_plain

    def price(self, record: CallExperience, rates: Rates, budget: int) -> int:
        """The most that the call may cost at a seller. A model's token limits are chosen to keep
        the price within `budget` where possible. If the payment can grow with the answer, this is
        only the first ceiling."""
        meter = self.choose_input(record)[1]
        self.budgets.pop(record.seller, None)
        self.limits[record.seller] = None
        if not isinstance(meter, TokenMeter):
            return compute_max_price(rates, meter)
        limits = self.limits[record.seller] = fit_limits(meter, rates, record.context, budget)
        price_max = rates.compute_price(limits.inputs, limits.outputs)
        if meter.outputs_max and price_max <= (self.second_price_max or price_max):
            self.budgets[record.seller] = budget
            self.limits[record.seller], price_max = plan_initial_ceiling(
                meter, rates, record.context, budget
            )
        return price_max

    def price_for_comparison(
        self, priced: list[tuple[CallExperience, int]]
    ) -> list[tuple[CallExperience, int]]:
        """Price the call again at each seller, without token limits, to compare the sellers. With
        limits that are fitted to the budget, an expensive seller would seem as cheap as any other.
        """
        return [
            (record, compute_max_price(record.rates, self.meter))
            for record, _ in priced
            if record.rates is not None
        ]


class AwardListener(ABC):
    @abstractmethod
    def note_award(
        self,
        search: SellerSearch,
        winner: CallExperience,
        priced: list[tuple[CallExperience, int]],
        is_familiar: bool,
    ) -> None:
        """Hear which of the `priced` sellers gets a call. `is_familiar`: the winner has served the
        call's conversation so far."""


class SellerFinder:
    """Chooses among a market's sellers, and gets a session and cover at the chosen one."""

    def __init__(
        self,
        node: NodeContext,
        suppliers: Suppliers,
        prepayments: Prepayments,
        collector: QuoteCollector,
        spending: Spending,
    ) -> None:
        self._node = node
        self._wire = node.services[CallWire]
        self._suppliers = suppliers
        self._prepayments = prepayments
        self._collector = collector
        self._spending = spending
        self._prices = node.services[AgreedPrices]
        self._listeners = node.services.list_of(AwardListener)
        self._conversations: dict[bytes, bytes] = {}
        """The seller that last answered in each conversation."""

    def request_quotes(self, market: CallMarket) -> None:
        """Ask the market's sellers for quotes in the background, unless that is under way."""
        if not market.is_asking:
            nursery = self._suppliers.require_nursery()
            self._collector.select_sellers(market)
            nursery.start_soon(self._collector.collect_quotes, market)

    def note_conversation(self, conversation: bytes | None, seller: bytes) -> None:
        if conversation is not None:
            put_newest(self._conversations, conversation, seller, CONVERSATIONS_MAX)

    def has_other_seller(self, search: SellerSearch) -> bool:
        expects_quote = any(map(self._wire.can_reach, search.market.waiting - search.tries.keys()))
        return expects_quote or bool(self._list_priced(search, read_trio_ms()))

    async def find_seller(self, search: SellerSearch) -> tuple[Supplier, CallExperience, int]:
        """Wait for a seller with a session and enough cover, and reserve the API token's credits.
        Returns the supplier, the seller's record, and the most that the call may cost."""
        market = search.market
        if trio.current_time() - market.asked_at > FRESH_SECONDS:
            self.request_quotes(market)
        self._collector.update_scores(market)
        while (choice := self._choose(search)) is None:
            with trio.move_on_after(_WAIT_SECONDS):
                await market.lot.park()
        return choice

    def _choose(self, search: SellerSearch) -> tuple[Supplier, CallExperience, int] | None:
        market = search.market
        now_ms = read_trio_ms()
        priced = self._list_priced(search, now_ms)
        ready = [
            (record, price_max) for record, price_max in priced if self._is_ready(record, price_max)
        ]
        if not priced:
            self._wait_or_refuse(search)
            return None
        if market.is_deciding and not ready:
            return None
        previous_seller = self._conversations.get(search.order.conversation or b"")
        ranking = search.order.ranking
        rivals = search.price_for_comparison(priced)
        if ranking is not None:
            expects_quote = any(map(self._wire.can_reach, market.waiting))
            rivals = ranking.shortlist(rivals, now_ms, expects_quote=expects_quote)
        record = search.order.choose(rivals, now_ms, previous_seller)
        prices = {candidate.seller: price_max for candidate, price_max in priced}
        if record is not None and all(candidate is not record for candidate, _ in ready):
            others = self._prepare_seller(search, record, prices[record.seller], ready)
            rivals = search.price_for_comparison(others)
            if ranking is not None:
                rivals = ranking.shortlist_substitutes(rivals)
            record = search.order.choose(rivals, now_ms, previous_seller)
        if record is None:
            return None
        reserve = partial(self._spending.reserve, grows=record.seller in search.budgets)
        if not (search.order.payer or reserve(search.asker, prices[record.seller])):
            return None
        supplier = self._suppliers.all[record.seller]
        price_max = prices[record.seller]
        search.uncovered_since = None
        needs_cover = not (supplier.tab.credit or self._is_free(record))
        if self._suppliers.nursery and needs_cover and self._wire.can_reach(record.seller):
            self._prepayments.cover(supplier.tab, price_max, self._suppliers.nursery)
        if search.order.work and record.rates:
            self._prices.note_purchase(record.seller, search.order.work, price_call(record.rates))
        if ranking is not None:
            ranking.note_awarded(record.seller)
        for listener in self._listeners:
            listener.note_award(search, record, priced, record.seller == previous_seller)
        return supplier, record, price_max

    def _list_priced(self, search: SellerSearch, now_ms: int) -> list[tuple[CallExperience, int]]:
        """The sellers that may get the call, each with the most that it would cost there."""
        order = search.order
        eligible = []
        for seller, record in search.market.records.items():
            if (
                order.seller not in (None, seller)
                or record.rates is None
                or seller in self._node.avoided  # its quote may be older than the owner's decision
                or record.is_barred(now_ms)
            ):
                continue
            initial_pause_ms = search.initial_pauses_ms.setdefault(seller, record.paused_until_ms)
            has_failed = record.paused_until_ms > initial_pause_ms and not self._is_ready(record, 0)
            if order.ranking is not None and order.ranking.is_ruled_out(seller):
                continue
            if objection := order.judge(seller, record.rates) or self._judge_price(search, record):
                record.note = objection
            elif search.tries[seller] < TRIES_PER_SELLER and not has_failed:
                eligible.append((record, order.choose_rates(record.rates)))
        cap = self._node.config.calls.credits_max * MICRO
        credits_left = self._spending.find_remaining_micro(search.asker)
        budget = cap if credits_left is None else min(cap, credits_left)
        priced = [(record, search.price(record, rates, budget)) for record, rates in eligible]
        search.lowest_price_over_limit = min(
            (price_max for _, price_max in priced if price_max > cap), default=None
        )
        price_limit = min(cap, search.second_price_max or cap)
        priced = [(record, price_max) for record, price_max in priced if price_max <= price_limit]
        affordable = [
            (record, price_max)
            for record, price_max in priced
            if credits_left is None or price_max <= credits_left
        ]
        if priced and not affordable:
            self._spending.raise_limit_reached(
                search.asker, min(price_max for _, price_max in priced)
            )
        return affordable

    def _judge_price(self, search: SellerSearch, record: CallExperience) -> str:
        assert record.rates is not None
        seller, work = record.seller, search.order.work
        objection = work and self._prices.find_objection(seller, work, price_call(record.rates))
        if objection:
            search.dear_seller = seller
        return objection

    def _is_free(self, record: CallExperience) -> bool:
        """Whether the seller is one of the owner's machines, and needs no tab for these calls."""
        return record.seller in self._node.own_machines and record.rates == Rates(0, 0, 0)

    def _is_ready(self, record: CallExperience, price_max: int) -> bool:
        supplier = self._suppliers.get(record.seller)
        return supplier.is_ready and supplier.tab.covers(price_max)

    def _wait_or_refuse(self, search: SellerSearch) -> None:
        """Handle a call with no seller left: raise Problem, unless quotes may still arrive."""
        market = search.market
        seller = search.order.seller
        if seller is not None and seller in self._node.avoided:
            detail = f"seller {compute_peer_id(seller)} gets no work: {AVOIDED}"
            raise Problem("seller-failed", detail, remedy=suggest_unavoiding([seller]), status=502)
        if seller is not None and search.lowest_price_over_limit is None:
            reason = market.records[seller].note if seller in market.records else ""
            detail = f"seller {compute_peer_id(seller)} gave no result: {reason or UNREACHED}"
            raise Problem("seller-failed", detail, status=502)
        if market.is_asking and (market.waiting - search.tries.keys() or market.is_deciding):
            return
        if not market.is_asking and market.asked_at < search.started_at - _REQUOTE_SECONDS:
            self.request_quotes(market)
            return
        if search.lowest_price_over_limit is not None and not search.tries:
            detail = (
                "the call may cost"
                f" {format_count(round_up(search.lowest_price_over_limit), 'credit')},"
                " above credits_max"
            )
            remedy = "send less, or ask for fewer tokens; [calls] credits_max is in config.toml"
            raise Problem("too-dear", detail, remedy=remedy, status=403)
        if search.dear_seller is not None and not search.tries:
            detail = f"no seller takes this call of {market.name}: {market.explain()}"
            remedy = suggest_accepting(search.dear_seller, search.order.work)
            raise Problem("too-dear", detail, remedy=remedy, status=403)
        rules = self._node.config.calls
        restriction = " that [calls] in config.toml allows" if rules.sellers or rules.avoid else ""
        reason = market.explain() or f"no other node{restriction} offers it now"
        remedy = "`econode tabs` shows the sellers that this node knows"
        if avoided := self._node.avoided.intersection(market.list_sellers()):
            reason = market.explain() or "this node's owner avoids the sellers that offer it"
            remedy = suggest_unavoiding(avoided)
        detail = f"no seller takes this call of {market.name}: {reason}"
        raise Problem("no-seller", detail, remedy=remedy, status=502)

    def _prepare_seller(
        self,
        search: SellerSearch,
        record: CallExperience,
        price_max: int,
        ready: list[tuple[CallExperience, int]],
    ) -> list[tuple[CallExperience, int]]:
        """Start getting a session and enough cover at the best seller, `record`, which is not ready
        for the call.

        `ready` lists the sellers that are ready, with their prices. Returns those of them that may
        take the call meanwhile; an empty list makes the call wait. Raises Problem if waiting cannot
        help.
        """
        supplier = self._suppliers.get(record.seller)
        problem = None
        now = trio.current_time()
        if supplier.exchanges and not self._wire.can_reach(record.seller):
            record.rates = None
            record.note = UNREACHED
        elif (supplier.tab.cover or supplier.tab.credit) and not supplier.is_ready:
            self._suppliers.begin(supplier)  # first, since the seller may know of a higher total
        elif record.seller in search.market.waiting:
            pass  # wait for its new quote before locking credits for a long time
        elif not self._wire.can_reach(record.seller):
            record.rates = None
            record.note = UNREACHED
        elif self._is_free(record):
            self._suppliers.begin(supplier, is_free=True)
        elif self._node.services[Debts].is_committee_unreachable:
            if now - search.market.asked_at > 2 * _REQUOTE_SECONDS:
                self.request_quotes(search.market)  # the seller may work on account by now
        else:
            problem = self._prepayments.cover(
                supplier.tab, price_max, self._suppliers.require_nursery()
            )
        if search.uncovered_since is None or supplier.exchanges:
            search.uncovered_since = now
        waited_s = now - search.uncovered_since
        if problem is None and waited_s > ORDER_SECONDS_MAX:
            detail = (
                f"the committee has not ordered a prepayment in {ORDER_SECONDS_MAX:.0f} s, and the"
                " seller does not take this call on account"
            )
            problem = Problem("not-ordered", detail, remedy="see `econode status`", status=503)
        if problem is None and waited_s < PING_SECONDS:
            price_limit = routing.SPREAD_FACTOR * price_max
            similar = [(rival, price) for rival, price in ready if price <= price_limit]
            return similar if supplier.exchanges else []
        others = [
            self._suppliers.get(rival.seller)
            for rival, _ in self._list_priced(search, read_trio_ms())
        ]
        for other in others:  # they may have cover left
            self._suppliers.begin(other)
        if (
            problem
            and not ready
            and all(rival.is_ready or rival.session is None for rival in others)
        ):
            raise problem
        return ready
