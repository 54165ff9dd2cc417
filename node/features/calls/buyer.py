"""The buying side of direct calls: chooses a seller for each call, and another if that one fails.

A call is paid from a tab (a payment channel with one seller), whose prepaid credits are its cover.
A market holds the sellers' quotes for one capability or model. Prices are in millionths of a
credit.

A buyer first begins a session with a seller; session and tab together are a deal. A meter counts a
call's units (bytes, tokens or milliseconds), and `Limits` cap the tokens of a call to a model. A
`SellerRecord` holds this buyer's experience with one seller, which is paused for a while after a
failure.
"""

import math
import secrets
from collections import Counter
from collections.abc import Awaitable, Callable, Iterator, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from functools import partial

import trio

from econode.outcomes import REJECTED
from identity.keys import compute_peer_id
from node.features.calls.bought_runs import BoughtRuns
from node.features.calls.deals import IDLE_SECONDS, PING_SECONDS, Deals
from node.features.calls.debts import Debts
from node.features.calls.exchanges import BoughtCeiling, BoughtRun, Deal, Exchange, Paid, Unpaid
from node.features.calls.market import FRESH_SECONDS, UNREACHED, Market, QuoteCollector
from node.features.calls.payer import Payer
from node.features.calls.prepayments import ORDER_SECONDS_MAX, Prepayments, require_tabs
from node.features.calls.spending import Spending
from node.features.calls.wire import Wire
from node.grants.purse import ASKER, Asker
from node.machine.beat import await_beat, read_trio_ms
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from node.service_set import Sample
from node.text.quantities import format_count
from protocols.bounded import put_newest
from protocols.calls import messages, routing
from protocols.calls.limits import OUTPUT_TOKENS_MIN, fit_limits, plan_initial_ceiling
from protocols.calls.metering import ByteMeter, Limits, TokenMeter
from protocols.calls.rates import MICRO, Rates, compute_max_price, round_up
from protocols.calls.routing import SellerRecord

MARKETS_MAX = 64
"""The most capabilities and models whose sellers are tracked at a time."""
CONVERSATIONS_MAX = 16_384
_WAIT_SECONDS = 0.25
_REQUOTE_SECONDS = 0.5
_BILL_SECONDS = 2.0
_TRIES_PER_SELLER = 2

Deliver = Callable[[list[bytes]], Awaitable[None]]
"""A callback that takes output as it arrives. Once output is delivered, the call cannot move to
another seller. An empty list only signals that a model's server has accepted the call; the call may
still move."""


def explain_rejection(end: Unpaid) -> Problem:
    return Problem("input-rejected", REJECTED + end.detail, where=end.rejection or "", status=422)


@dataclass(slots=True)
class Order:
    """One call to make: its input, its possible sellers, and the caller's callbacks."""

    capability: bytes
    name: str
    list_sellers: Callable[[], Sequence[bytes]]
    data: bytes
    make_meter: Callable[[bytes], ByteMeter] = ByteMeter
    conversation: bytes | None = None
    shorten: Callable[[int], bytes] | None = None
    """Given a number of output tokens, returns the input rewritten to ask for at most that many. It
    is used when the caller cannot afford more, and no seller accepts `Limits`.
    """
    judge: Callable[[bytes, Rates], str] = lambda *_: ""
    """Given a seller and its quoted rates, returns the reason to refuse them, or an empty string to
    accept them.
    """
    choose: Callable[
        [Sequence[tuple[SellerRecord, int]], int, bytes | None], SellerRecord | None
    ] = routing.choose
    seller: bytes | None = None
    """The only seller that may get the call. If it fails, the call fails."""
    on_paid: Callable[[Paid], None] = lambda _: None
    """Receives the bill, even for a cancelled call."""
    message: bytes | None = None
    """The input for sellers that take Anthropic's API; `data` is then its translation."""
    needs_limits: bool = False
    """Whether the input may go only to sellers that accept `Limits`, since others would not
    understand it."""
    silence_s: float = math.inf
    """A seller that sends no output for this long has failed."""
    explain: Callable[[Unpaid], Problem] = explain_rejection
    """Makes the caller's error from a seller's rejection."""
    cores: int = 1
    """The number of cores whose time the call pays for."""
    payer: Payer | None = None
    """If given, it already holds the call's highest price, and the caller releases it."""
    run: BoughtRun | None = None
    """If given, the call is paid as it runs. The caller must pass it to `BoughtRuns.finish`."""
    may_move: bool = True
    """Whether the caller would rather begin anew elsewhere than wait for a stalled seller."""
    on_notice: Callable[[str], None] = lambda _: None
    """Receives a line for the user if the call stalls."""


@dataclass(frozen=True, slots=True)
class Receipt:
    """A successful call. `pieces` is the output that was not passed to a `Deliver` callback."""

    seller: bytes
    paid: Paid
    pieces: list[bytes]


@dataclass(slots=True)
class _Search:
    """The state of one call's search for a seller."""

    order: Order
    market: Market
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
    rejected: tuple[SellerRecord, Problem] | None = None
    """The first seller that rejected the input, and the error for the caller. A rejection is
    unsigned and costs the seller nothing, so a second seller is asked before it is believed.
    """
    second_price_max: int | None = None
    lowest_price_over_limit: int | None = None
    """The lowest price among the sellers that cost more than the owner's limit, `[calls]
    credits_max`; None if no seller does.
    """

    _message_meter: ByteMeter | None = None

    def choose_input(self, record: SellerRecord) -> tuple[bytes, ByteMeter]:
        """The input that a seller gets, and the meter by which to price it."""
        message = self.order.message
        if message is None or not (record.quote and record.quote.takes_messages):
            return self.order.data, self.meter
        self._message_meter = self._message_meter or self.order.make_meter(message)
        return message, self._message_meter

    def price(self, record: SellerRecord, rates: Rates, budget: int) -> int:
        """The most that the call may cost at a seller. If the seller accepts token limits, they are
        chosen to keep the price within `budget` where possible. If the payment can grow there, this
        is only the first ceiling."""
        meter = self.choose_input(record)[1]
        self.budgets.pop(record.seller, None)
        self.limits[record.seller] = None
        if record.context is None or not isinstance(meter, TokenMeter):
            return compute_max_price(rates, meter)
        limits = self.limits[record.seller] = fit_limits(meter, rates, record.context, budget)
        price_max = rates.compute_price(limits.inputs, limits.outputs)
        grows = record.quote and record.quote.grows and meter.outputs_max
        if grows and price_max <= (self.second_price_max or price_max):
            self.budgets[record.seller] = budget
            self.limits[record.seller], price_max = plan_initial_ceiling(
                meter, rates, record.context, budget
            )
        return price_max

    def price_for_comparison(
        self, priced: list[tuple[SellerRecord, int]]
    ) -> list[tuple[SellerRecord, int]]:
        """Price the call again at each seller, without token limits, to compare the sellers. With
        limits that are fitted to the budget, an expensive seller would seem as cheap as any other.
        """
        return [
            (record, compute_max_price(record.rates, self.meter))
            for record, _ in priced
            if record.rates is not None
        ]


async def _wait_for_bill(exchange: Exchange) -> None:
    """Wait briefly for the bill of a cancelled call that is paid by time, because the caller needs
    to know what the call has cost.
    """
    with trio.move_on_after(_BILL_SECONDS) as scope:
        scope.shield = True
        while exchange.end is None:
            exchange.news = trio.Event()
            await exchange.news.wait()


class Buyer:
    """Makes calls for the local API. The methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._wire = node.services[Wire]
        self._wire.buyer = self
        self.on_quote: Callable[[bytes, messages.Quote], None] = lambda *_: None
        """A callback for each quote and its seller. The feature `partners` sets it."""
        self.markets: dict[bytes, Market] = {}
        self.deals = Deals(node, self.markets)
        self._prepayments = Prepayments(node, self.deals)
        self.scout = QuoteCollector(node, self._wire, self._dial)
        self._spending = node.services.share(Spending())
        self.runs = BoughtRuns(node, self.deals, self._prepayments)
        self._conversations: dict[bytes, bytes] = {}
        self._calls = self._failed = 0
        self._offers_fetched_at = float("-inf")

    @property
    def spent(self) -> int:
        return self.deals.spent

    async def load(self) -> None:
        self.runs.load()

    async def leave(self) -> None:
        self.runs.is_stopping = True
        self.runs.release_received()

    def list_warnings(self) -> list[str]:
        return self.deals.runs.list_warnings()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            self.deals.nursery = nursery
            try:
                nursery.start_soon(self._spending.run)
                nursery.start_soon(self.runs.run)
                while True:
                    self.deals.check_sessions()
                    self._dial()
                    await await_beat(PING_SECONDS)
            finally:
                self.deals.nursery = None

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_calls_total", ("bought",), self._calls
        yield "econode_calls_total", ("failed",), self._failed
        yield "econode_call_credits_total", ("bought",), self.spent / MICRO

    def handle(self, peer: bytes, message: messages.ToBuyer) -> None:
        if not isinstance(message, messages.Quote):
            self.deals.handle(peer, message)
            return
        self.on_quote(peer, message)
        if (market := self.markets.get(message.capability)) is not None:
            market.take(peer, message)
            if peer in market.invited:
                self.deals.note_quote(peer, message)

    def on_away(self, peer: bytes) -> None:
        self.deals.on_away(peer)

    def _dial(self) -> None:
        since = trio.current_time() - IDLE_SECONDS
        active_markets = sorted(
            (market for market in self.markets.values() if market.used > since),
            key=lambda market: -market.used,
        )
        active_sellers = [
            deal.seller
            for deal in self.deals.all.values()
            if deal.session is not None or deal.exchanges
        ]
        invited = [seller for market in active_markets for seller in market.invited]
        self._node.dial("calls", dict.fromkeys([*active_sellers, *invited]))

    async def refresh_market(self, *, is_known: bool) -> None:
        """Have a light node, which holds no ledger, fetch the current offers. If the capability
        `is_known`, the fetch runs in the background, so calls go on while the members are
        unreachable.
        """
        main = self._node.main

        async def fetch_offers() -> None:
            with suppress(Problem):  # an alarm reports unreachable members
                await main.refresh_market()

        if not is_known:
            await main.refresh_market()
        elif main.light and trio.current_time() > self._offers_fetched_at + FRESH_SECONDS:
            self._offers_fetched_at = trio.current_time()
            self._get_nursery().start_soon(fetch_offers)

    # --- one call -----------------------------------------------------------------------------

    async def call(self, order: Order, deliver: Deliver | None = None) -> Receipt:
        """Make a call. Cancelling it stops the seller's work; the output so far is paid."""
        require_tabs(self._node.main, "calls can be paid")
        asker = ASKER.get()
        if asker is not None:
            await asker.book.check_writable()
        market = self.get_market(order.capability, order.name, order.list_sellers)
        search = _Search(order, market, asker, order.make_meter(order.data))
        while True:
            try:
                deal, record, price_max = await self._find_seller(search)
            except Problem as problem:
                raise problem if search.rejected is None else search.rejected[1] from None
            exchange = await self._call_seller(search, deal, record, price_max, deliver)
            end = exchange.end
            seller = compute_peer_id(record.seller)
            if isinstance(end, Paid) and exchange.cancelled_at is None:
                self._note_answer(search, record)
                self.scout.note_outcome(record.seller, True, end.price)
                return Receipt(record.seller, end, exchange.pieces)
            if exchange.problem is not None:
                raise exchange.problem
            has_delivered = deliver is not None and exchange.first_at is not None
            if exchange.is_overdue:
                self._note_silence(search, record, has_delivered=has_delivered)
                continue
            if not isinstance(end, Unpaid) or exchange.cancelled_at is not None:
                detail = "too much output of calls waits for its readers"
                raise Problem("too-slow", detail, remedy="read responses as they come", status=503)
            if end.rejection is not None:
                rejection = order.explain(end)
                search.tries[record.seller] = _TRIES_PER_SELLER
                search.second_price_max = routing.compute_retry_price_max(
                    compute_max_price(exchange.rates, search.meter)
                )
                if has_delivered or search.rejected or not self._has_other_seller(search):
                    raise rejection
                search.rejected = (record, rejection)
                continue
            if has_delivered:
                detail = f"the seller failed in the middle of its answer: {end.detail}"
                paid = f"{exchange.paid / MICRO} credits were" if exchange.paid else "nothing was"
                remedy = f"{paid} paid for it; send the request again"
                raise Problem("seller-failed", detail, where=seller, remedy=remedy, status=502)
            may_retry = end.may_repeat and not exchange.paid
            search.tries[record.seller] += 1 if may_retry else _TRIES_PER_SELLER
            record.note = end.detail

    def _has_other_seller(self, search: _Search) -> bool:
        expects_quote = any(map(self._wire.can_reach, search.market.waiting - search.tries.keys()))
        return expects_quote or bool(self._list_priced(search, read_trio_ms()))

    def _note_silence(self, search: _Search, record: SellerRecord, *, has_delivered: bool) -> None:
        """Record that a seller was silent for too long, and exclude it from this call. Raises
        Problem if some of its output was already delivered, since the call then cannot move to
        another seller.
        """
        reason = (
            f"it made no output in {search.order.silence_s:.0f} s, the limit by [calls] silence_s"
        )
        record.note_failure(reason, read_trio_ms())
        record.note = reason
        search.tries[record.seller] = _TRIES_PER_SELLER
        search.overdue.add(record.seller)
        if has_delivered:
            detail = f"the seller failed in the middle of its answer: {reason}"
            where = compute_peer_id(record.seller)
            remedy = "send the request again"
            raise Problem("seller-failed", detail, where=where, remedy=remedy, status=502)

    def note_conversation(self, conversation: bytes | None, seller: bytes) -> None:
        if conversation is not None:
            put_newest(self._conversations, conversation, seller, CONVERSATIONS_MAX)

    def _note_answer(self, search: _Search, record: SellerRecord) -> None:
        self.note_conversation(search.order.conversation, record.seller)
        if search.rejected is not None:
            reason = "it rejected an input that another seller took"
            search.rejected[0].note_failure(reason, read_trio_ms())

    async def _call_seller(
        self,
        search: _Search,
        deal: Deal,
        record: SellerRecord,
        price_max: int,
        deliver: Deliver | None,
    ) -> Exchange:
        order = search.order
        began = trio.current_time()
        exchange = self._make_exchange(search, deal, record, price_max)
        exchange.may_move = lambda: (
            order.may_move
            and not (deliver and exchange.first_at)
            and self._has_rival(search.market, exchange)
        )
        self.deals.add(deal, exchange, price_max)
        record.under_way += 1
        try:
            await self.deals.send_input(deal, exchange, deal.session)
            await self._deliver_output(exchange, deliver, order.silence_s)
        finally:
            collected = self.deals.take_pieces(exchange)
            waited_us = 1 + round(1e6 * ((exchange.first_at or trio.current_time()) - began))
            # A seller that never answers must not stay the fastest.
            is_slow = exchange.end is None and waited_us > (record.first_byte_us or 0)
            if exchange.first_at is not None or is_slow:
                record.note_first_byte(waited_us, read_trio_ms())
            if exchange.end is None and exchange.first_at is None and not exchange.meter.is_timed:
                record.note_hang_up(waited_us // 1000, read_trio_ms())
            await self._abandon_exchange(exchange)
        exchange.pieces = collected
        return exchange

    def _make_exchange(
        self, search: _Search, deal: Deal, record: SellerRecord, price_max: int
    ) -> Exchange:
        order = search.order
        assert record.rates is not None
        run = order.run if deal.keeps_runs else None
        data = search.choose_input(record)[0]
        ceiling = None
        if (budget := search.budgets.get(record.seller)) is not None:
            ceiling = self.runs.make_ceiling(search.asker, record.seller, price_max, budget)
        exchange = Exchange(
            run.id if run else secrets.token_bytes(messages.RUN_ID_BYTES),
            record.seller,
            order.capability,
            order.make_meter(data),
            record.rates.scale_to_cores(order.cores),
            on_end=partial(self._note_end, search, record, ceiling or price_max),
            data=data,
            limits=search.limits[record.seller],
            run=run,
            payer=order.payer,
            ceiling=ceiling,
            on_notice=order.on_notice,
        )
        if exchange.limits is not None:
            exchange.meter.narrow(exchange.limits, grows=ceiling is not None)
        if run is not None:
            run.rates = exchange.rates
            exchange.meter.outputs_max = run.ceiling_ms
        return exchange

    def _has_rival(self, market: Market, exchange: Exchange) -> bool:
        """Whether another seller could take a call at once."""
        now_ms = read_trio_ms()
        return any(
            record.seller != exchange.seller
            and record.rates is not None
            and record.paused_until_ms <= now_ms
            and record.under_way < (record.slots if exchange.run else record.window)
            and self._wire.can_reach(record.seller)
            for record in market.records.values()
        )

    async def _abandon_exchange(self, exchange: Exchange) -> None:
        self.runs.abandon(exchange)
        exchange.data = None
        is_billed = exchange.end is None and exchange.meter.is_timed
        if is_billed and self.deals.get(exchange.seller).is_ready:
            await _wait_for_bill(exchange)

    async def resume(
        self, run: BoughtRun, on_notice: Callable[[str], None], market: Market | None = None
    ) -> Receipt | None:
        """Wait for a run that was begun earlier; None if its seller never got it. A stalled run is
        given up in favour of the `market`'s other sellers."""
        exchange = self.runs.reattach(run, on_notice)
        exchange.may_move = lambda: market is not None and self._has_rival(market, exchange)
        try:
            await self._deliver_output(exchange, None, math.inf)
        finally:
            pieces = self.deals.take_pieces(exchange)
            await self._abandon_exchange(exchange)
        if exchange.problem is not None:
            raise exchange.problem
        end = exchange.end
        if isinstance(end, Paid) and exchange.cancelled_at is None:
            self._calls += 1
            self.scout.note_outcome(run.seller, True, end.price)
            return Receipt(run.seller, end, pieces)
        if isinstance(end, Unpaid) and not end.may_repeat:
            detail = f"seller {compute_peer_id(run.seller)} gave no result: {end.detail}"
            raise Problem("seller-failed", detail, status=502)
        return None

    async def _deliver_output(
        self, exchange: Exchange, deliver: Deliver | None, silence_s: float
    ) -> None:
        """Deliver a call's output until the call ends, or its seller is silent for too long."""
        asker = ASKER.get()
        seen = -1
        is_announced = False
        deadline = math.inf
        while not (exchange.end or exchange.problem) or (deliver and exchange.pieces):
            if exchange.meter.outputs_seen > seen:  # events without text are no progress
                seen = exchange.meter.outputs_seen
                deadline = trio.current_time() + silence_s
            if exchange.end is None and trio.current_time() >= deadline:
                exchange.is_overdue = True
                return
            with trio.move_on_at(deadline):
                await exchange.news.wait()
            exchange.news = trio.Event()
            is_new = exchange.is_started and not is_announced
            if deliver and ((pieces := self.deals.take_pieces(exchange)) or is_new):
                if asker is not None:  # revoking a token ends its streams
                    asker.book.check(asker.grant, read_clock_ms())
                is_announced = True
                await deliver(pieces)

    def _note_end(
        self,
        search: _Search,
        record: SellerRecord,
        price_max: int | BoughtCeiling,
        end: Paid | Unpaid,
    ) -> None:
        record.under_way -= 1
        price = end.price if isinstance(end, Paid) else 0
        if isinstance(price_max, BoughtCeiling):
            price_max.payer.release()
        elif (payer := search.order.payer) is None:
            self._spending.settle(search.asker, price_max, price)
        elif search.order.run is not None and search.order.run.is_cancelled:
            payer.release()  # the caller may have left long ago
        if isinstance(end, Paid):
            if record.seller not in search.overdue:
                record.note_success()
                record.note = ""
            search.order.on_paid(end)
            self._calls += 1
        elif end.rejection is None and not end.may_repeat:
            record.note_failure(end.detail, read_trio_ms())
            self._failed += 1
            if not end.is_outage:
                paid = search.order.run.paid if search.order.run else 0
                self.scout.note_outcome(record.seller, False, paid)
        if search.order.seller is None:
            search.market.lot.unpark()
        else:  # the longest waiting call may need another seller
            search.market.lot.unpark_all()

    # --- choosing -----------------------------------------------------------------------------

    def get_market(
        self, capability: bytes, name: str, list_sellers: Callable[[], Sequence[bytes]]
    ) -> Market:
        market = self.markets.get(capability)
        if market is None:
            if len(self.markets) >= MARKETS_MAX:
                oldest = min(self.markets.values(), key=lambda candidate: candidate.used)
                del self.markets[oldest.capability]
            market = self.markets[capability] = Market(capability, name, list_sellers)
        market.used = trio.current_time()
        return market

    def _get_nursery(self) -> trio.Nursery:
        if self.deals.nursery is None:
            raise Problem("not-ready", "the node is starting or stopping", status=503)
        return self.deals.nursery

    def request_quotes(self, market: Market) -> None:
        """Ask the market's sellers for quotes in the background, unless that is under way."""
        if not market.is_asking:
            nursery = self._get_nursery()
            self.scout.select_sellers(market)
            nursery.start_soon(self.scout.collect_quotes, market)

    async def _find_seller(self, search: _Search) -> tuple[Deal, SellerRecord, int]:
        """Wait for a seller with a session and enough cover, and reserve the API token's credits.
        Returns the deal, the seller's record, and the most that the call may cost."""
        market = search.market
        if trio.current_time() - market.asked_at > FRESH_SECONDS:
            self.request_quotes(market)
        while (choice := self._choose(search)) is None:
            with trio.move_on_after(_WAIT_SECONDS):
                await market.lot.park()
        return choice

    def _choose(self, search: _Search) -> tuple[Deal, SellerRecord, int] | None:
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
        record = search.order.choose(search.price_for_comparison(priced), now_ms, previous_seller)
        prices = {candidate.seller: price_max for candidate, price_max in priced}
        if record is not None and all(candidate is not record for candidate, _ in ready):
            others = self._prepare_seller(search, record, prices[record.seller], ready)
            record = search.order.choose(
                search.price_for_comparison(others), now_ms, previous_seller
            )
        if record is None:
            return None
        reserve = partial(self._spending.reserve, grows=record.seller in search.budgets)
        if not (search.order.payer or reserve(search.asker, prices[record.seller])):
            return None
        deal = self.deals.all[record.seller]
        price_max = prices[record.seller]
        search.uncovered_since = None
        needs_cover = not (deal.tab.credit or self._is_free(record))
        if self.deals.nursery and needs_cover and self._wire.can_reach(record.seller):
            self._prepayments.cover(deal.tab, price_max, self.deals.nursery)
        return deal, record, price_max

    def _list_priced(self, search: _Search, now_ms: int) -> list[tuple[SellerRecord, int]]:
        """The sellers that may get the call, each with the most that it would cost there."""
        order = search.order
        eligible = []
        for seller, record in search.market.records.items():
            if (
                order.seller not in (None, seller)
                or record.rates is None
                or record.is_barred(now_ms)
            ):
                continue
            initial_pause_ms = search.initial_pauses_ms.setdefault(seller, record.paused_until_ms)
            has_failed = record.paused_until_ms > initial_pause_ms and not self._is_ready(record, 0)
            if order.needs_limits and record.context is None:
                record.note = "its release is too old for this request"
            elif objection := order.judge(seller, record.rates):
                record.note = objection
            elif search.tries[seller] < _TRIES_PER_SELLER and not has_failed:
                eligible.append((record, record.rates.scale_to_cores(order.cores)))
        cap = self._node.config.calls.credits_max * MICRO
        credits_left = self._spending.find_remaining_micro(search.asker)
        budget = cap if credits_left is None else min(cap, credits_left)
        if (
            eligible
            and order.shorten is not None
            and all(record.context is None for record, _ in eligible)
        ):
            self._shorten(search, [rates for _, rates in eligible], budget)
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

    def _is_free(self, record: SellerRecord) -> bool:
        """Whether the seller is one of the owner's machines, and needs no tab for these calls."""
        return record.seller in self._node.own_machines and record.rates == Rates(0, 0, 0)

    def _is_ready(self, record: SellerRecord, price_max: int) -> bool:
        deal = self.deals.get(record.seller)
        return deal.is_ready and deal.tab.covers(price_max)

    def _shorten(self, search: _Search, rates: list[Rates], credits_left: int) -> None:
        """If the caller cannot afford the longest possible answer even at the cheapest seller,
        rewrite the input to ask for only as many tokens as it can afford.
        """
        order = search.order
        meter = search.meter
        cheapest = min(rates, key=lambda quoted: compute_max_price(quoted, meter))
        if (
            order.shorten is not None
            and compute_max_price(cheapest, meter) > credits_left
            and cheapest.per_output
        ):
            spare = credits_left - cheapest.compute_price(
                meter.inputs_max + 2 * OUTPUT_TOKENS_MIN, 0
            )
            if spare // cheapest.per_output >= OUTPUT_TOKENS_MIN:
                order.data = order.shorten(spare // cheapest.per_output)
                search.meter = order.make_meter(order.data)

    def _wait_or_refuse(self, search: _Search) -> None:
        """Handle a call with no seller left: raise Problem, unless quotes may still arrive."""
        market = search.market
        seller = search.order.seller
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
        rules = self._node.config.calls
        restriction = " that [calls] in config.toml allows" if rules.sellers or rules.avoid else ""
        reason = market.explain() or f"no other node{restriction} offers it now"
        raise Problem(
            "no-seller",
            f"no seller takes this call of {market.name}: {reason}",
            remedy="`econode tabs` shows the sellers that this node knows",
            status=502,
        )

    def _prepare_seller(
        self,
        search: _Search,
        record: SellerRecord,
        price_max: int,
        ready: list[tuple[SellerRecord, int]],
    ) -> list[tuple[SellerRecord, int]]:
        """Start getting a session and enough cover at the best seller, `record`, which is not ready
        for the call.

        `ready` lists the sellers that are ready, with their prices. Returns those of them that may
        take the call meanwhile; an empty list makes the call wait. Raises Problem if waiting cannot
        help.
        """
        deal = self.deals.get(record.seller)
        problem = None
        now = trio.current_time()
        if deal.exchanges and not self._wire.can_reach(record.seller):
            record.rates = None
            record.note = UNREACHED
        elif (deal.tab.cover or deal.tab.credit) and not deal.is_ready:
            self.deals.begin(deal)  # first, since the seller may know of a higher total
        elif record.seller in search.market.waiting:
            pass  # wait for its new quote before locking credits for a long time
        elif not self._wire.can_reach(record.seller):
            record.rates = None
            record.note = UNREACHED
        elif self._is_free(record):
            self.deals.begin(deal, is_free=True)
        elif self._node.services[Debts].is_committee_unreachable:
            if now - search.market.asked_at > 2 * _REQUOTE_SECONDS:
                self.request_quotes(search.market)  # the seller may work on account by now
        else:
            problem = self._prepayments.cover(deal.tab, price_max, self._get_nursery())
        if search.uncovered_since is None or deal.exchanges:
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
            return similar if deal.exchanges else []
        others = [
            self.deals.get(rival.seller) for rival, _ in self._list_priced(search, read_trio_ms())
        ]
        for other in others:  # they may have cover left
            self.deals.begin(other)
        if (
            problem
            and not ready
            and all(rival.is_ready or rival.session is None for rival in others)
        ):
            raise problem
        return ready
