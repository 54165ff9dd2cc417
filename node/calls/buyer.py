"""The buying side of direct calls: sends each call to a seller, and to another if that one fails.

A call is paid from a tab (a payment channel with one seller), whose prepaid credits are its cover.
A market holds the sellers' quotes for one capability or model. Prices are in millionths of a
credit.

A buyer first begins a session with a seller; a `Supplier` holds it and the tab. A meter
counts a call's units (bytes, tokens or milliseconds), and `Limits` cap the tokens of a call to a
model. A `CallExperience` holds this buyer's experience with one seller, which is paused for a while
after a failure.
"""

import math
import secrets
from collections.abc import Callable, Iterator, Sequence
from contextlib import suppress
from functools import partial

import trio

from econode.agents.calling import BAD_INPUT
from econode.exec.formats.messages import PRODUCT
from identity.keys import compute_peer_id
from node.calls.bought_runs import BoughtRuns
from node.calls.exchanges import (
    BilledCall,
    BoughtCeiling,
    BoughtRun,
    CallExchange,
    Supplier,
    Unpaid,
)
from node.calls.market import FRESH_SECONDS, CallMarket, QuoteCollector
from node.calls.orders import CallOrder, CallReceipt, Deliver
from node.calls.prepayments import Prepayments, require_tabs
from node.calls.roles import QuoteListener
from node.calls.search import TRIES_PER_SELLER, SellerFinder, SellerSearch
from node.calls.spending import Spending
from node.calls.suppliers import IDLE_SECONDS, PING_SECONDS, Suppliers
from node.calls.wire import CallWire
from node.grants.purse import ASKER
from node.machine.beat import await_beat, read_trio_ms
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from node.service_set import Sample
from node.services.readers import Readers
from protocols.calls import messages, routing
from protocols.calls.rates import MICRO, compute_max_price
from protocols.calls.routing import CallExperience

MARKETS_MAX = 64
"""The most capabilities and models whose sellers are tracked at a time."""
_BILL_SECONDS = 2.0
_SELLER_TOO_OLD = "its release is too old for direct calls; its owner must upgrade Econode"


async def _wait_for_bill(exchange: CallExchange) -> None:
    """Wait briefly for the bill of a cancelled call that is paid by time, because the caller needs
    to know what the call has cost.
    """
    with trio.move_on_after(_BILL_SECONDS) as scope:
        scope.shield = True
        while exchange.end is None:
            exchange.news = trio.Event()
            await exchange.news.wait()


_PLAIN_MS = 600_000
"""How long a seller gets plain inputs, after it has failed at an order's `preferred` one."""


class Buyer:
    """Makes calls for the local API. The methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._wire = node.services[CallWire]
        self._wire.buyer = self
        self.markets: dict[bytes, CallMarket] = {}
        self.suppliers = Suppliers(node, self.markets)
        self._prepayments = Prepayments(node, self.suppliers)
        self.scout = QuoteCollector(node, self._wire, self._dial)
        self._spending = node.services.share(Spending())
        self.runs = BoughtRuns(node, self.suppliers, self._prepayments)
        self.finder = SellerFinder(
            node, self.suppliers, self._prepayments, self.scout, self._spending
        )
        self._calls = self._failed = 0
        self._offers_fetched_at = float("-inf")

    @property
    def spent(self) -> int:
        return self.suppliers.spent

    async def load(self) -> None:
        self.runs.load()

    async def leave(self) -> None:
        self.runs.is_stopping = True
        self.runs.release_received()

    def list_warnings(self) -> list[str]:
        return self.suppliers.runs.list_warnings()

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            self.suppliers.nursery = nursery
            try:
                nursery.start_soon(self._spending.run)
                nursery.start_soon(self.runs.run)
                while True:
                    self.suppliers.check_sessions()
                    self._dial()
                    await await_beat(PING_SECONDS)
            finally:
                self.suppliers.nursery = None

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_calls_total", ("bought",), self._calls
        yield "econode_calls_total", ("failed",), self._failed
        yield "econode_call_credits_total", ("bought",), self.spent / MICRO

    def handle(self, peer: bytes, message: messages.ToBuyer) -> None:
        if not isinstance(message, messages.Quote):
            self.suppliers.handle(peer, message)
            return
        if not message.keeps_runs:
            message = messages.Quote(message.capability, None, 1, _SELLER_TOO_OLD)
        for listener in self._node.services.list_of(QuoteListener):
            listener.note_quote(peer, message)
        for market in self.markets.values():
            if market.get_id(peer) == message.capability:
                market.take(peer, message)
                if peer in market.invited:
                    self.suppliers.note_quote(peer, message)

    def on_away(self, peer: bytes) -> None:
        self.suppliers.on_away(peer)

    def _dial(self) -> None:
        since = trio.current_time() - IDLE_SECONDS
        active_markets = sorted(
            (market for market in self.markets.values() if market.used > since),
            key=lambda market: -market.used,
        )
        active_sellers = [
            supplier.seller
            for supplier in self.suppliers.all.values()
            if supplier.session is not None or supplier.exchanges
        ]
        invited = [seller for market in active_markets for seller in market.invited]
        self._node.dial("calls", dict.fromkeys([*active_sellers, *invited]))

    def get_market(
        self, capability: bytes, name: str, list_sellers: Callable[[], Sequence[bytes]]
    ) -> CallMarket:
        market = self.markets.get(capability)
        if market is None:
            if len(self.markets) >= MARKETS_MAX:
                oldest = min(self.markets.values(), key=lambda candidate: candidate.used)
                del self.markets[oldest.capability]
            market = self.markets[capability] = CallMarket(capability, name, list_sellers)
        market.used = trio.current_time()
        return market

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
            self.suppliers.require_nursery().start_soon(fetch_offers)
        await self._node.services[Readers].catch_up()

    # --- one call -----------------------------------------------------------------------------

    async def call(self, order: CallOrder, deliver: Deliver | None = None) -> CallReceipt:
        """Make a call. Cancelling it stops the seller's work; the output so far is paid."""
        require_tabs(self._node.main, "calls can be paid")
        asker = ASKER.get()
        if asker is not None:
            await asker.book.check_writable()
        market = self.get_market(order.capability, order.name, order.list_sellers)
        search = SellerSearch(order, market, asker, order.make_meter(order.data))
        while True:
            try:
                supplier, record, price_max = await self.finder.find_seller(search)
            except Problem as problem:
                raise problem if search.rejected is None else search.rejected[1] from None
            has_got_preferred = search.gets_preferred(record)
            exchange = await self._call_seller(search, supplier, record, price_max, deliver)
            end = exchange.end
            seller = compute_peer_id(record.seller)
            if isinstance(end, BilledCall) and exchange.cancelled_at is None:
                self._note_answer(search, record)
                if order.is_rated:
                    self._note_delivery(exchange, end)
                return CallReceipt(record.seller, end, exchange.pieces)
            if exchange.paid and not isinstance(end, BilledCall):
                order.on_part_paid(exchange.paid)
            if exchange.problem is not None:
                raise exchange.problem
            has_delivered = deliver is not None and exchange.first_at is not None
            if exchange.is_overdue:
                self._note_silence(search, record, has_delivered=has_delivered)
                continue
            if not isinstance(end, Unpaid) or exchange.cancelled_at is not None:
                detail = "too much output of calls waits for its readers"
                raise Problem("too-slow", detail, remedy="read responses as they come", status=503)
            if has_got_preferred and end.may_be_inputs_fault:
                if not (has_delivered or exchange.paid):
                    search.plain.add(record.seller)
                    continue
                record.plain_until_ms = read_trio_ms() + _PLAIN_MS
                self._note_failure(search, record, end)
            if end.rejection is not None:
                self._note_rejection(search, record, exchange, end, is_final=has_delivered)
                continue
            if has_delivered:
                detail = f"the seller failed in the middle of its answer: {end.detail}"
                paid = f"{exchange.paid / MICRO} credits were" if exchange.paid else "nothing was"
                remedy = f"{paid} paid for it; send the request again"
                raise Problem("seller-failed", detail, where=seller, remedy=remedy, status=502)
            may_retry = end.may_repeat and not exchange.paid
            search.tries[record.seller] += 1 if may_retry else TRIES_PER_SELLER
            record.note = end.detail

    def _note_rejection(
        self,
        search: SellerSearch,
        record: CallExperience,
        exchange: CallExchange,
        end: Unpaid,
        is_final: bool,
    ) -> None:
        """Raises the rejection, unless a second seller is to be asked first."""
        rejection = search.order.explain(end)
        search.tries[record.seller] = TRIES_PER_SELLER
        search.second_price_max = routing.compute_retry_price_max(
            compute_max_price(exchange.rates, search.meter)
        )
        is_certain = end.rejection == BAD_INPUT
        if is_final or is_certain or search.rejected or not self.finder.has_other_seller(search):
            raise rejection
        search.rejected = (record, rejection)

    def _note_delivery(self, exchange: CallExchange, end: BilledCall) -> None:
        if exchange.capability != PRODUCT:  # only a command's outcome says whether it was lost
            self.scout.note_outcome(exchange.seller, True, end.price)

    def _note_silence(
        self, search: SellerSearch, record: CallExperience, *, has_delivered: bool
    ) -> None:
        """Record that a seller was silent for too long, and exclude it from this call. Raises
        Problem if some of its output was already delivered, since the call then cannot move to
        another seller.
        """
        reason = (
            f"it made no output in {search.order.silence_s:.0f} s, the limit by [calls] silence_s"
        )
        record.note_failure(reason, read_trio_ms())
        record.note = reason
        search.tries[record.seller] = TRIES_PER_SELLER
        search.overdue.add(record.seller)
        if has_delivered:
            detail = f"the seller failed in the middle of its answer: {reason}"
            where = compute_peer_id(record.seller)
            remedy = "send the request again"
            raise Problem("seller-failed", detail, where=where, remedy=remedy, status=502)

    def _note_answer(self, search: SellerSearch, record: CallExperience) -> None:
        self.finder.note_conversation(search.order.conversation, record.seller)
        if record.seller in search.plain:
            record.plain_until_ms = read_trio_ms() + _PLAIN_MS
        if search.rejected is None:
            return
        if search.order.ranking is not None:  # a liar answers everything, so a rating must tell
            search.order.ranking.rejecter = search.rejected[0].seller
        else:
            reason = "it rejected an input that another seller took"
            search.rejected[0].note_failure(reason, read_trio_ms())

    async def _call_seller(
        self,
        search: SellerSearch,
        supplier: Supplier,
        record: CallExperience,
        price_max: int,
        deliver: Deliver | None,
    ) -> CallExchange:
        order = search.order
        began = trio.current_time()
        exchange = self._make_exchange(search, record, price_max)
        exchange.may_move = lambda: (
            order.may_move
            and not (deliver and exchange.first_at)
            and self._has_rival(search.market, exchange)
        )
        is_queued = record.quote is not None and record.quote.queues
        self.suppliers.add(supplier, exchange, 0 if is_queued else price_max)
        record.under_way += 1
        try:
            await self.suppliers.send_input(supplier, exchange, supplier.session)
            await self._deliver_output(exchange, deliver, order.silence_s)
        finally:
            collected = self.suppliers.take_pieces(exchange)
            waited_us = 1 + round(1e6 * ((exchange.first_at or trio.current_time()) - began))
            # A seller that never answers must not stay the fastest.
            is_slow = exchange.end is None and waited_us > (record.first_byte_us or 0)
            if exchange.first_at is not None or is_slow:
                record.note_first_byte(waited_us, read_trio_ms())
            is_unheard = exchange.end is None and exchange.first_at is None
            if is_unheard and not (exchange.meter.is_timed or order.is_withdrawn()):
                record.note_hang_up(waited_us // 1000, read_trio_ms())
            await self._abandon_exchange(exchange)
        exchange.pieces = collected
        return exchange

    def _make_exchange(
        self, search: SellerSearch, record: CallExperience, price_max: int
    ) -> CallExchange:
        order = search.order
        assert record.rates is not None
        run = order.run
        data = search.choose_input(record)[0]
        is_preferred = search.gets_preferred(record)
        ceiling = None
        if (budget := search.budgets.get(record.seller)) is not None:
            ceiling = self.runs.make_ceiling(search.asker, record.seller, price_max, budget)
        exchange = CallExchange(
            run.id if run else secrets.token_bytes(messages.RUN_ID_BYTES),
            record.seller,
            search.market.get_id(record.seller),
            order.make_meter(data),
            order.choose_rates(record.rates),
            on_end=partial(self._note_end, search, record, ceiling or price_max, is_preferred),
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

    def _has_rival(self, market: CallMarket, exchange: CallExchange) -> bool:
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

    async def _abandon_exchange(self, exchange: CallExchange) -> None:
        self.runs.abandon(exchange)
        exchange.data = None
        is_billed = exchange.end is None and exchange.meter.is_timed
        if is_billed and self.suppliers.get(exchange.seller).is_ready:
            await _wait_for_bill(exchange)

    async def resume(
        self, run: BoughtRun, on_notice: Callable[[str], None], market: CallMarket | None = None
    ) -> CallReceipt | None:
        """Wait for a run that was begun earlier; None if its seller never got it. A stalled run is
        given up in favour of the `market`'s other sellers."""
        exchange = self.runs.reattach(run, on_notice)
        exchange.may_move = lambda: market is not None and self._has_rival(market, exchange)
        try:
            await self._deliver_output(exchange, None, math.inf)
        finally:
            pieces = self.suppliers.take_pieces(exchange)
            await self._abandon_exchange(exchange)
        if exchange.problem is not None:
            raise exchange.problem
        end = exchange.end
        if isinstance(end, BilledCall) and exchange.cancelled_at is None:
            self._calls += 1
            self._note_delivery(exchange, end)
            return CallReceipt(run.seller, end, pieces)
        if isinstance(end, Unpaid) and not end.may_repeat:
            detail = f"seller {compute_peer_id(run.seller)} gave no result: {end.detail}"
            raise Problem("seller-failed", detail, status=502)
        return None

    async def _deliver_output(
        self, exchange: CallExchange, deliver: Deliver | None, silence_s: float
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
            if deliver and ((pieces := self.suppliers.take_pieces(exchange)) or is_new):
                if asker is not None:  # revoking a token ends its streams
                    asker.book.check(asker.grant, read_clock_ms())
                is_announced = True
                await deliver(pieces)

    def _note_failure(self, search: SellerSearch, record: CallExperience, end: Unpaid) -> None:
        if end.rejection is None and not end.may_repeat:
            record.note_failure(end.detail, read_trio_ms())
            self._failed += 1
            is_refused_command = search.order.capability == PRODUCT and end.is_refusal
            if not (end.is_outage or is_refused_command):
                paid = search.order.run.paid if search.order.run else 0
                self.scout.note_outcome(record.seller, False, paid)

    def _note_end(
        self,
        search: SellerSearch,
        record: CallExperience,
        price_max: int | BoughtCeiling,
        is_preferred: bool,
        end: BilledCall | Unpaid,
    ) -> None:
        record.under_way -= 1
        price = end.price if isinstance(end, BilledCall) else 0
        if isinstance(price_max, BoughtCeiling):
            price_max.payer.release()
        elif (payer := search.order.payer) is None:
            self._spending.settle(search.asker, price_max, price)
        elif search.order.run is not None and search.order.run.is_cancelled:
            payer.release()  # the caller may have left long ago
        if isinstance(end, BilledCall):
            if record.seller not in search.overdue:
                record.note_success()
                record.note = ""
            search.order.on_paid(end)
            self._calls += 1
        elif not (is_preferred and end.may_be_inputs_fault):  # else `call` tries the plain input
            self._note_failure(search, record, end)
        if search.order.seller is None:
            search.market.lot.unpark()
        else:  # the longest waiting call may need another seller
            search.market.lot.unpark_all()
