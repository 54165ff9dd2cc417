"""The buyer's sessions: one for each seller, with the calls under way and their bills.

A `Supplier` is one seller, with the session and the tab (payment channel) there. The buyer pays a
bill by signing a new total. An exchange is one call; if its session breaks, the next one resumes
it.
"""

import logging
import secrets
from collections.abc import Callable
from typing import Literal

import trio
from msgspec import UNSET

from identity.errors import InvalidBytes, InvalidSchema
from identity.keys import compute_peer_id
from node.calls.debts import Debts
from node.calls.exchanges import (
    BilledCall,
    BoughtCeiling,
    BoughtRun,
    CallExchange,
    Supplier,
    Unpaid,
)
from node.calls.market import CallMarket, replace_unprintable
from node.calls.record_file import RecordFile
from node.calls.totals import Totals
from node.calls.wire import CallWire, is_interactive, split
from node.logger.lines import about
from node.machine.beat import read_trio_ms
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from node.problem import Problem
from protocols.calls import messages
from protocols.calls.accounts import ACCOUNT_TAB
from protocols.calls.buying import Tab, bound_ceiling, check_answer_charge, check_bill, check_charge
from protocols.calls.timed import TimeMeter

logger = logging.getLogger("econode.calls")

RUNS_FILE = "call-runs"
IDLE_SECONDS = 300.0
"""A session without a call for this long is dropped."""
PING_SECONDS = 2.0
SILENCE_SECONDS = 10.0
"""The longest wait for a seller's next message, or for the end of a cancelled call."""
RESUMED_SILENCE_SECONDS = 60.0
"""Replaces SILENCE_SECONDS for calls that would be resumed, since a new session does not help a
slow connection. A dead one is noticed sooner.
"""
OUTPUT_BYTES_HELD_MAX = 1 << 30
"""The most output that may wait for slow readers, over all calls."""
_PIECE_OVERHEAD_BYTES = 64
"""The memory that a piece of output takes beside its bytes."""
_RETRY_SECONDS = 0.05

_CallMessage = messages.Started | messages.Output | messages.Charge | messages.Bill | messages.Fail


class Suppliers:
    """Holds this buyer's suppliers, by seller. Their tabs are in the network's first committee."""

    def __init__(self, node: NodeContext, markets: dict[bytes, CallMarket]) -> None:
        self._node = node
        self._wire = node.services[CallWire]
        self._totals = node.services[Totals]
        self._debts = node.services[Debts]
        self._markets = markets
        self.all: dict[bytes, Supplier] = {}
        self.runs = RecordFile(node.home.path / RUNS_FILE, BoughtRun, lambda run: run.id)
        self._account_limits: dict[bytes, int] = {}
        """By seller that works on account now: the highest total that it has quoted."""
        self._buffered_bytes = self.spent = 0
        self.nursery: trio.Nursery | None = None
        self.on_ceiling_wanted: Callable[[Supplier, CallExchange], None] = lambda *_: None
        """Receives each answer whose seller has asked for a higher ceiling."""
        self._unsent_totals: dict[Tab, int] = {}
        """The tabs whose totals have grown with the messages at hand, each with its session."""
        self._wire.call_after_messages(self._send_totals)

    def require_nursery(self) -> trio.Nursery:
        if self.nursery is None:
            raise Problem("not-ready", "the node is starting or stopping", status=503)
        return self.nursery

    def get(self, seller: bytes) -> Supplier:
        """Return the `Supplier` of a seller, creating it if needed. Its cover is updated from the
        committee's log, and may be 0.
        """
        cover = self._totals.read_cover(self._node.key.public, seller)
        if (supplier := self.all.get(seller)) is None:
            tabs = self._open_tab(seller, cover.tab), self._open_tab(seller, ACCOUNT_TAB)
            supplier = self.all[seller] = Supplier(*tabs)
        elif supplier.tab.terms.tab != cover.tab:
            self.interrupt(supplier, "the tab has ended", "well")
            supplier.tab = self._open_tab(seller, cover.tab)
            exchanges = supplier.exchanges
            supplier.exchanges = {}
            for exchange in exchanges.values():
                self.add(supplier, exchange, 0)
        supplier.tab.cover = cover.credits
        supplier.tab.credit = self._count_credit(supplier)
        return supplier

    def _open_tab(self, seller: bytes, number: int) -> Tab:
        key = self._node.key
        tab = Tab(self._totals.make_terms(key.public, seller, number), key)
        if number == ACCOUNT_TAB:
            stored = self._debts.get(key.public, seller).statement
        else:
            stored = self._totals.get(tab.terms) or b""
        if stored:
            tab.adopt(stored)
        return tab

    def _store_total(self, tab: Tab) -> None:
        if tab.terms.tab == ACCOUNT_TAB:
            self._debts.put(tab.terms.buyer, tab.terms.seller, tab.amount, tab.signed)
        elif tab.cover:
            self._totals.put(tab.terms, tab.signed)

    def note_quote(self, seller: bytes, quote: messages.Quote) -> None:
        if quote.account_max:
            self._account_limits[seller] = quote.account_max
        elif quote.rates is not None:
            self._account_limits.pop(seller, None)

    def _count_credit(self, supplier: Supplier) -> int:
        granted = self._account_limits.get(supplier.seller, 0) - supplier.account.amount
        if granted <= 0 or not (self._debts.is_usable and self._debts.is_committee_unreachable):
            return 0
        return min(granted, self._debts.count_affordable(supplier.seller))

    def wake(self) -> None:
        """Wake the calls that wait for a seller, so that they choose again."""
        for market in self._markets.values():
            market.lot.unpark_all()

    # --- sessions -----------------------------------------------------------------------------

    def begin(self, supplier: Supplier, *, is_free: bool = False) -> None:
        """Begin a session with the supplier, if none exists, and there is something to pay
        with or to resume, or a call that `is_free`."""
        can_pay = is_free or supplier.tab.cover or supplier.tab.credit
        if supplier.session is None and (can_pay or supplier.exchanges):
            supplier.session = secrets.randbits(63)
            supplier.heard = supplier.used = trio.current_time()
            self._send_begin(supplier, supplier.session)

    def _send_begin(self, supplier: Supplier, session: int) -> None:
        if (
            self.get(supplier.seller) is not supplier
            or supplier.session != session
            or supplier.is_ready
        ):
            return
        cover = self._totals.read_cover(supplier.tab.terms.buyer, supplier.seller)
        total = supplier.tab.begin(cover.claimed, cover.escrowed)
        self._store_total(supplier.tab)
        runs: list[CallExchange | BoughtRun] = [
            *supplier.exchanges.values(),
            *supplier.delivered.values(),
        ]
        wanted = tuple(messages.WantedRun(run.id, run.paid) for run in runs[: messages.RUNS_MAX])
        account = supplier.account.begin() if self._debts.is_usable else UNSET
        self._wire.send(supplier.seller, messages.BeginSession(session, total, wanted, account))

    async def _begin_later(self, supplier: Supplier, session: int) -> None:
        await trio.sleep(PING_SECONDS / 4 if supplier.exchanges else _RETRY_SECONDS)
        self._send_begin(supplier, session)

    def handle(self, peer: bytes, message: messages.ToBuyer) -> None:
        assert not isinstance(message, messages.Quote)
        supplier = self.all.get(peer)
        if supplier is None or supplier.session != message.session:
            return
        if isinstance(message, messages.Gone):
            self._on_gone(supplier, message)
            return
        if not (supplier.is_ready or isinstance(message, messages.Ready)):
            return
        supplier.heard = trio.current_time()
        try:
            if isinstance(message, messages.Ready):
                self._on_ready(supplier, message)
            elif (exchange := supplier.exchanges.get(message.call)) is not None:
                self._handle_call_message(supplier, exchange, message)
        except InvalidBytes as error:
            reason = f"it broke the protocol: {replace_unprintable(str(error))}"
            self.interrupt(supplier, reason, "cheated")
            logger.warning(
                "a seller gets no calls for a day: %s",
                reason,
                extra=about("seller_cheated", seller=compute_peer_id(peer)),
            )

    def _on_ready(self, supplier: Supplier, ready: messages.Ready) -> None:
        if supplier.is_ready:
            return
        supplier.tab.adopt(ready.total or b"")
        self._store_total(supplier.tab)
        if ready.account:
            supplier.account.adopt(ready.account)
            self._store_total(supplier.account)
        supplier.is_ready = True
        received = {call.run: call.received for call in ready.runs or ()}
        wanted = {call.id for call in supplier.exchanges.values()} | supplier.delivered.keys()
        if given_up := received.keys() - wanted:
            self.release(supplier, list(given_up))
        for exchange in list(supplier.exchanges.values()):
            if supplier.is_ready:
                self._resume(supplier, exchange, received.get(exchange.id, 0))
        self.wake()

    def _resume(self, supplier: Supplier, exchange: CallExchange, received: int | None) -> None:
        """Continue a call. The seller has `received` bytes of its input; None means all."""
        exchange.frozen = None
        if received is None:
            if exchange.cancelled_at is not None:
                exchange.cancelled_at = trio.current_time()
                _fit_last_bill(exchange)
            self.follow(supplier, exchange)
        elif exchange.paid or exchange.meter.size:
            self.end(supplier, exchange, Unpaid("it has lost the call, probably by a restart"))
        elif exchange.data is None or exchange.cancelled_at is not None or self.nursery is None:
            self.end(supplier, exchange, Unpaid("it does not have the call", may_repeat=True))
        else:
            exchange.is_sent = received > 0
            self.follow(supplier, exchange)
            self.nursery.start_soon(self.send_input, supplier, exchange, supplier.session, received)

    def _on_gone(self, supplier: Supplier, gone: messages.Gone) -> None:
        if gone.reason == "unknown" and not supplier.is_ready and self.nursery is not None:
            self.nursery.start_soon(self._begin_later, supplier, gone.session)
            return
        detail = replace_unprintable(gone.detail) or "it has lost the session"
        self.interrupt(supplier, detail, "well" if supplier.is_ready else "failed")

    def on_away(self, peer: bytes) -> None:
        if (supplier := self.all.get(peer)) is not None:
            is_busy = supplier.exchanges or not supplier.is_ready
            self.interrupt(supplier, "the connection was lost", "failed" if is_busy else "well")

    def interrupt(
        self, supplier: Supplier, reason: str, verdict: Literal["well", "failed", "cheated"]
    ) -> None:
        """End a session, and the calls that cannot be resumed. Unless the verdict is "well", a
        failure is recorded against the seller; "cheated" means that it broke the protocol.
        """
        self._send_totals()
        if supplier.session is None:
            return
        supplier.session = None
        supplier.is_ready = False
        is_resumed = verdict != "cheated"
        if verdict != "well" and not (is_resumed and supplier.exchanges):
            for market in self._markets.values():
                if record := market.records.get(supplier.seller):
                    record.note_failure(reason, read_trio_ms(), has_cheated=verdict == "cheated")
        for exchange in list(supplier.exchanges.values()):
            if not is_resumed or (exchange.cancelled_at is not None and exchange.run is None):
                end = Unpaid(reason, may_repeat=verdict == "well", is_outage=verdict != "cheated")
                self.end(supplier, exchange, end)
        self.wake()

    def check_sessions(self) -> None:
        """Ping the sellers that owe an answer, and drop idle sessions."""
        now = trio.current_time()
        for seller, supplier in list(self.all.items()):
            if supplier.session is not None and (supplier.exchanges or not supplier.is_ready):
                self._ping_or_time_out(supplier, supplier.session, now)
            elif now - supplier.used > IDLE_SECONDS and not (
                supplier.exchanges or supplier.delivered
            ):
                del self.all[seller]

    def _ping_or_time_out(self, supplier: Supplier, session: int, now: float) -> None:
        limit_s = RESUMED_SILENCE_SECONDS if supplier.exchanges else SILENCE_SECONDS
        cancel_times = (
            exchange.cancelled_at or now
            for exchange in supplier.exchanges.values()
            if supplier.is_ready
        )
        waiting_since = min(supplier.heard, min(cancel_times, default=now))
        if now - waiting_since > limit_s:
            self.interrupt(supplier, f"it was silent for {limit_s:.0f} s", "failed")
        elif supplier.is_ready:
            self._wire.send(supplier.seller, messages.Ping(session))

    # --- calls --------------------------------------------------------------------------------

    def add(self, supplier: Supplier, exchange: CallExchange, price_max: int) -> None:
        """Enter a call, and reserve `price_max` of the cover for it."""
        if not supplier.exchanges:
            supplier.heard = trio.current_time()
        exchange.call = supplier.tab.open(price_max)
        supplier.exchanges[exchange.call] = exchange
        if exchange.run is not None:
            self.runs.put(exchange.run)

    async def send_input(
        self, supplier: Supplier, exchange: CallExchange, session: int | None, start: int = 0
    ) -> None:
        """Send a call's input from the byte `start` on, for as long as the session lasts."""
        run = exchange.run
        is_urgent = is_interactive(len(exchange.data or b""), exchange.meter.is_timed)
        for piece, more in split((exchange.data or b"")[start:]):
            await self._wire.wait_until_sendable(supplier.seller, len(piece), is_urgent=is_urgent)
            has_ended = exchange.end is not None or exchange.cancelled_at is not None
            if session is None or supplier.session != session or has_ended:
                return
            exchange.is_sent = True
            call = messages.Call(
                session,
                exchange.call,
                exchange.capability,
                exchange.rates,
                piece,
                more,
                limits=exchange.limits or UNSET,
                run=exchange.id,
                ceiling_ms=run.ceiling_ms if run else UNSET,
                limit_ms=run.limit_ms if run else UNSET,
                ceiling=exchange.ceiling.amount if exchange.ceiling else UNSET,
                budget=exchange.ceiling.budget if exchange.ceiling else UNSET,
            )
            self._wire.send(supplier.seller, call)

    def follow(self, supplier: Supplier, exchange: CallExchange) -> None:
        """Send a call's output offset and ceiling to the seller, unless the next session will."""
        if supplier.session is not None and supplier.is_ready and exchange.is_sent:
            follow = messages.Follow(
                supplier.session,
                exchange.call,
                exchange.id,
                offset=exchange.meter.size if exchange.wants_output else None,
                ceiling_ms=exchange.run.ceiling_ms if exchange.run else 0,
                cancelled=exchange.cancelled_at is not None,
                ceiling=exchange.ceiling.amount if exchange.ceiling else UNSET,
                final=bool(exchange.ceiling and exchange.ceiling.refusal) or UNSET,
            )
            self._wire.send(supplier.seller, follow)

    def _handle_call_message(
        self, supplier: Supplier, exchange: CallExchange, message: _CallMessage
    ) -> None:
        if exchange.run is not None and isinstance(exchange.meter, TimeMeter):
            # Some virtual machines stop every clock but the wall clock while they are suspended.
            exchange.meter.backdate(read_clock_ms() - exchange.run.began_ms)
        match message:
            case messages.Started():
                exchange.is_started = exchange.meter.has_limits
                exchange.news.set()
            case messages.Output():
                self._handle_output(supplier, exchange, message.data)
            case messages.Charge() if exchange.ceiling is not None:
                self._handle_answer_charge(supplier, exchange, exchange.ceiling, message)
            case messages.Charge():
                self._handle_run_charge(supplier, exchange, message)
            case messages.Bill():
                self._handle_bill(supplier, exchange, message)
            case messages.Fail():
                code = replace_unprintable(message.code) if message.failure == "rejected" else None
                detail = replace_unprintable(message.detail) or "it gave no reason"
                is_blameless = exchange.cancelled_at is not None or message.failure == "repriced"
                is_prompt = trio.current_time() < exchange.began_at + SILENCE_SECONDS
                report = message.report or b""
                end = Unpaid(detail, code, is_blameless, report, is_refusal=is_prompt)
                self.end(supplier, exchange, end)

    def _handle_output(self, supplier: Supplier, exchange: CallExchange, data: bytes) -> None:
        if not (data and exchange.wants_output):
            raise InvalidSchema("an empty or unwanted piece of output")
        pieces = exchange.meter.feed(data)
        exchange.first_at = exchange.first_at or trio.current_time()
        supplier.tab.has_answered = True
        if exchange.meter.is_timed:
            self._wire.grant_read_allowance(supplier.seller, len(data))
        if exchange.cancelled_at is None:
            exchange.pieces += pieces
            size = len(data) + _PIECE_OVERHEAD_BYTES * max(1, len(pieces))
            exchange.held_bytes += size
            self._buffered_bytes += size
            exchange.news.set()
            if self._buffered_bytes > OUTPUT_BYTES_HELD_MAX:
                self.cancel(supplier, exchange)

    def _handle_run_charge(
        self, supplier: Supplier, exchange: CallExchange, charge: messages.Charge
    ) -> None:
        if exchange.run is None:
            raise InvalidSchema("it billed a call before its end")
        check_charge(charge, exchange.rates, exchange.meter, exchange.paid)
        exchange.frozen = charge.frozen
        if charge.price:
            self._record_payment(exchange, charge.price, charge.run_ms)
            supplier.tab.release_call(exchange.call)
            self._pay(supplier, charge, charge.price, calls=0)
        if charge.ended and exchange.payer is not None:
            exchange.run.has_ended = True
            exchange.run.ceiling_ms = exchange.meter.outputs_max = charge.run_ms
            self.runs.put(exchange.run)
            exchange.payer.release()

    def _handle_answer_charge(
        self,
        supplier: Supplier,
        exchange: CallExchange,
        ceiling: BoughtCeiling,
        charge: messages.Charge,
    ) -> None:
        check_answer_charge(charge, exchange.rates, exchange.meter, ceiling.paid)
        ceiling.wanted = min(charge.wanted or 0, bound_ceiling(exchange.rates, exchange.meter))
        is_frozen = charge.frozen is not None and ceiling.wanted > ceiling.amount
        ceiling.frozen_at = trio.current_time() if is_frozen else None
        if charge.price:
            self._record_payment(exchange, charge.price, 0)
            supplier.tab.resize(exchange.call, ceiling.amount - ceiling.paid)
            self._pay(supplier, charge, charge.price, calls=0)
            self._send_totals()  # the seller raises no ceiling before its charges are signed
        self.on_ceiling_wanted(supplier, exchange)
        if charge.frozen and (charge.wanted or 0) > max(ceiling.wanted, ceiling.amount):
            ceiling.refusal = "the seller counts more tokens than it has sent"
            self.follow(supplier, exchange)

    def _handle_bill(self, supplier: Supplier, exchange: CallExchange, bill: messages.Bill) -> None:
        if exchange.cancelled_at is None and not exchange.meter.is_answer:
            raise InvalidSchema("it billed a call without an answer")
        due = check_bill(bill, exchange.rates, exchange.meter, exchange.paid)
        price = exchange.paid + due
        run_ms = bill.outputs if exchange.meter.is_timed else 0
        if exchange.run is not None and bill.ran_ms:
            age_ms = max(run_ms, read_clock_ms() - exchange.run.began_ms)
            run_ms = min(bill.ran_ms, age_ms * messages.WINDOW_MAX)
        self._record_payment(exchange, due, run_ms)
        self._pay(supplier, bill, due, calls=1)
        refusal = exchange.ceiling.refusal if exchange.ceiling else ""
        paid = BilledCall(price, bill.inputs, bill.outputs, bill.report or b"", refusal)
        self.end(supplier, exchange, paid)
        if exchange.run is not None and exchange.cancelled_at is not None:
            self.release(supplier, [exchange.id])
        self._wire.on_billed(supplier.tab.terms.buyer, supplier.seller, run_ms, price)
        if exchange.meter.is_timed:
            self._wire.grant_read_allowance(supplier.seller, 0, messages=2)

    def _record_payment(self, exchange: CallExchange, price: int, run_ms: int) -> None:
        """Record a payment before it is signed, so that no crash can cause a second one."""
        if (ceiling := exchange.ceiling) is not None:
            if ceiling.paid + price > ceiling.amount:
                raise InvalidSchema(f"it billed more than the ceiling of {ceiling.amount}")
            ceiling.paid += price
            ceiling.payer.pay(price, 0)
        new_ms = run_ms
        if (run := exchange.run) is not None:
            new_ms = max(0, run_ms - run.paid_ms)
            run.paid += price
            run.paid_ms += new_ms
            self.runs.put(run)
        if exchange.payer is not None:
            exchange.payer.pay(price, new_ms)
        self.spent += price

    def _pay(
        self, supplier: Supplier, bill: messages.Bill | messages.Charge, price: int, calls: int
    ) -> None:
        tab = supplier.account if bill.on_account else supplier.tab
        tab.pay(price, calls)
        self._unsent_totals[tab] = bill.session

    def _send_totals(self) -> None:
        """Sign one total for all bills that have arrived together."""
        while self._unsent_totals:
            tab, session = self._unsent_totals.popitem()
            self._store_total(tab)
            on_account = tab.terms.tab == ACCOUNT_TAB
            self._wire.send(
                tab.terms.seller, messages.Pay(session, tab.signed, on_account or UNSET)
            )

    def end(self, supplier: Supplier, exchange: CallExchange, end: BilledCall | Unpaid) -> None:
        self.remove(supplier, exchange, end)
        run = exchange.run
        if isinstance(end, Unpaid):
            if exchange.paid:
                run_ms = run.paid_ms if run else 0
                self._wire.on_billed(
                    supplier.tab.terms.buyer, supplier.seller, run_ms, exchange.paid
                )
            self.release(supplier, [exchange.id])
        elif run is not None:
            supplier.delivered[run.id] = run

    def remove(self, supplier: Supplier, exchange: CallExchange, end: BilledCall | Unpaid) -> None:
        """End an exchange for its caller, without notifying the seller."""
        del supplier.exchanges[exchange.call]
        supplier.tab.release_call(exchange.call)
        supplier.used = trio.current_time()
        exchange.end = end
        exchange.on_end(end)
        exchange.news.set()

    def release(self, supplier: Supplier, ids: list[bytes]) -> None:
        """Forget runs. A seller that misses the message drops them with the next session."""
        self._send_totals()  # else the seller would count them as unpaid
        for id_ in ids:
            supplier.delivered.pop(id_, None)
            self.runs.remove(id_)
        if supplier.session is not None and supplier.is_ready:
            self._wire.send(supplier.seller, messages.Release(supplier.session, tuple(ids)))

    def take_pieces(self, exchange: CallExchange) -> list[bytes]:
        """Remove and return the output that has arrived since the last take."""
        pieces = exchange.pieces
        exchange.pieces = []
        self._buffered_bytes -= exchange.held_bytes
        exchange.held_bytes = 0
        return pieces

    def cancel(self, supplier: Supplier, exchange: CallExchange) -> None:
        """Stop a call. A run at an unreachable seller is paid later, for its time until now."""
        if exchange.end is not None or exchange.cancelled_at is not None:
            return
        exchange.cancelled_at = trio.current_time()
        if (run := exchange.run) is not None:
            run.is_cancelled = True
            age_ms = max(read_clock_ms() - run.began_ms, exchange.meter.limit(0, run.limit_ms)[1])
            run.ceiling_ms = min(run.ceiling_ms, age_ms)
            self.runs.put(run)
        if exchange.is_sent and supplier.session is not None and supplier.is_ready:
            self._wire.send(supplier.seller, messages.Cancel(supplier.session, exchange.call))
        elif run is None or not exchange.is_sent:
            self.end(supplier, exchange, Unpaid("it was cancelled", may_repeat=True))


def _fit_last_bill(exchange: CallExchange) -> None:
    """Lower a cancelled run's ceiling to what its funds, which were released, can still pay."""
    run = exchange.run
    payer = exchange.payer
    if run is None or payer is None:
        return
    if payer.list_funds() and run.rates.per_output:
        payer.release()
        reserved = payer.hold(run.rates.compute_price(run.input_bytes, run.ceiling_ms) - run.paid)
        time_budget = max(0, run.paid + reserved - run.rates.compute_price(run.input_bytes, 0))
        run.ceiling_ms = min(run.ceiling_ms, time_budget // run.rates.per_output)
    exchange.meter.outputs_max = run.ceiling_ms
