"""The selling side of direct calls: quotes rates, keeps sessions, and accepts calls.

A buyer begins a session, sends calls in it, and pays each bill by signing a new total of its tab
(a payment channel). A window is the number of calls that one buyer may have running or unpaid. A
product is a capability or model on sale.
"""

from collections.abc import Iterator

import trio
from msgspec import UNSET

from econode.formats.direct_packs import read_head
from econode.formats.pack_format import InvalidPack
from identity.errors import InvalidBytes, InvalidSchema
from identity.keys import compute_peer_id
from node.calls.billing import UNSIGNED_MS_MAX, Billing
from node.calls.debts import Debts
from node.calls.load_reports import LoadReports
from node.calls.products import CallFailed, Product, Products
from node.calls.sales import BuyerSession, Customer, RunCursor, SoldRun
from node.calls.sold_ceiling import SoldCeiling
from node.calls.sold_runs import SoldRuns
from node.calls.sold_upkeep import Upkeep
from node.calls.stored_calls import StoredCalls
from node.calls.totals import Totals
from node.calls.wire import CallWire
from node.machine.beat import await_beat, read_trio_ms
from node.place import NodeContext
from node.service_set import Sample
from protocols.calls import messages
from protocols.calls.accounts import ACCOUNT_TAB
from protocols.calls.messages import PIECE_BYTES_MAX, RUNS_MAX
from protocols.calls.metering import BODY_BYTES_MAX
from protocols.calls.rates import MICRO
from protocols.calls.selling import choose_window
from protocols.calls.tabs import TabTerms, verify_total
from protocols.ledger.tabs.rules import GRACE_MS

POLL_SECONDS = 1.0
BUSY_POLL_SECONDS = 0.25
SILENCE_SECONDS, IDLE_SECONDS = 15.0, 600.0
"""A session ends after this long without a message from its buyer: the first limit applies if it
has calls, the second otherwise."""
INPUT_BYTES_HELD_MAX = 512 << 20
"""The most input held for all calls together; one buyer may use a quarter. Results that could not
be stored have the same limit."""
STORED_MAX = 3_000
"""The most stored calls of one buyer. The rest of RUNS_MAX is left to its other calls."""
_KEEPALIVE_SECONDS = 2.0
_SHUTDOWN_FLUSH_SECONDS = 0.1
_AMOUNT_MAX = (1 << 63) - 1
_TAB_EXPIRED = "the tab's term is over"


def _exceeds_memory_limit(buyer_bytes: int, total_bytes: int) -> bool:
    buyer_bytes_max = INPUT_BYTES_HELD_MAX // 4
    return buyer_bytes > buyer_bytes_max or total_bytes > INPUT_BYTES_HELD_MAX


class CallSeller:
    """Serves calls, which are paid in the network's first committee."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._me = node.key.public
        self._wire = node.services[CallWire]
        self._wire.seller = self
        self._products = node.services[Products]
        self._totals = node.services[Totals]
        self._debts = node.services[Debts]
        self.customers: dict[bytes, Customer] = {}
        self.billing = Billing(node, self.customers)
        self._runs = SoldRuns(node, self.billing)
        self._upkeep = Upkeep(self._runs, self.billing, self._has_queue)
        self.stored_calls = StoredCalls(self.customers, self._runs, self.billing)
        self.load_reports = LoadReports(self._products, self._send_quote)
        self._is_running = self._is_stopping = False

    async def load(self) -> None:
        self._runs.stored_results.load(self.customers)

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            self._runs.begin_in(nursery)
            self._is_running = True
            try:
                nursery.start_soon(self._store_results)
                nursery.start_soon(self.load_reports.run)
                while True:
                    is_busy = any(run.work for run in self.list_runs())
                    await await_beat(BUSY_POLL_SECONDS if is_busy else POLL_SECONDS)
                    for customer in list(self.customers.values()):
                        self._supervise(customer)
                    interrupted = (
                        run.customer.buyer for run in self.list_runs() if run.detached_at
                    )
                    self._node.dial("sales", dict.fromkeys(interrupted))
            finally:
                self._is_running = False
                for buyer in list(self.customers):
                    self._end_session(buyer)
                self._fail_unfinished()

    async def leave(self) -> None:
        self._is_stopping = True
        if self._fail_unfinished():
            await trio.sleep(_SHUTDOWN_FLUSH_SECONDS)
        for customer in list(self.customers.values()):
            await self._upkeep.store_results(customer, is_stopping=True)

    def _fail_unfinished(self) -> bool:
        unfinished = [
            run for run in self.list_runs() if not run.state.is_over and not run.is_stored
        ]
        for run in unfinished:
            self._runs.fail(run, CallFailed("failed", "the seller's node is stopping"))
        return bool(unfinished)

    async def _store_results(self) -> None:
        while True:
            await await_beat(POLL_SECONDS)
            for customer in list(self.customers.values()):
                await self._upkeep.store_results(customer)

    def _supervise(self, customer: Customer) -> None:
        buyer = customer.buyer
        self._upkeep.supervise(customer)
        if (session := customer.session) is None:
            if not customer.runs:
                del self.customers[buyer]
            return
        has_calls = any(
            not (run.follower and run.follower.is_outcome_sent) for run in session.runs.values()
        )
        is_owed = has_calls or any(run.is_in_window for run in session.runs.values())
        timeout_s = SILENCE_SECONDS if is_owed else IDLE_SECONDS
        if trio.current_time() - session.last_message_at > timeout_s:
            self._end_session(buyer, "the buyer was silent")
        elif customer.till is not None:
            if self._totals.has_term_ended(buyer, self._me, GRACE_MS // 2):
                self._end_session(buyer, _TAB_EXPIRED)
        elif self._must_use_tab(buyer):
            self._end_session(buyer, "the buyer has a tab now")

    def _must_use_tab(self, buyer: bytes) -> bool:
        if buyer in self._node.own_machines and self._totals.is_expired(buyer, self._me):
            return False
        has_cover = bool(self._totals.read_cover(buyer, self._me).credits)
        return has_cover and not self._debts.is_committee_unreachable

    def list_runs(self) -> Iterator[SoldRun]:
        for customer in self.customers.values():
            yield from customer.runs.values()

    def count_under_way(self, buyer: bytes) -> int:
        customer = self.customers.get(buyer)
        if customer:
            return sum(not run.state.is_over for run in customer.runs.values())
        return 0

    def end_if_idle(self, buyer: bytes, is_last_chance: bool = False) -> bool:
        """End the session with a buyer whose tab is about to be closed. Returns False, and keeps
        the session, while calls are running or unpaid. An absent buyer's stored calls count until
        the `is_last_chance` to claim from the tab.
        """
        if (customer := self.customers.get(buyer)) is None:
            return True
        if customer.holds_tab and not is_last_chance:
            return False
        if customer.session and any(
            run.work or run.count_unpaid() for run in customer.runs.values()
        ):
            return False
        self._end_session(buyer, _TAB_EXPIRED)
        if customer.till is not None:
            customer.unconfirmed += customer.till.billed - customer.till.amount
            customer.till = None
        return True

    def list_samples(self) -> Iterator[Sample]:
        yield "econode_calls_total", ("sold",), self.billing.calls
        yield "econode_call_credits_total", ("sold",), self.billing.earned / MICRO
        yield "econode_call_credits_total", ("unpaid",), self.billing.lost / MICRO

    def list_warnings(self) -> list[str]:
        return (
            [self._runs.stored_results.storage_error]
            if self._runs.stored_results.storage_error
            else []
        )

    # --- messages -----------------------------------------------------------------------------

    def handle(self, peer: bytes, message: messages.ToSeller) -> None:
        customer = self.customers.get(peer)
        if isinstance(message, messages.Ask):
            self.load_reports.subscribe(peer, self._send_quote(peer, message.capability))
        elif isinstance(message, messages.BeginSession):
            self._begin_session(peer, message)
        elif customer and (session := customer.session) and session.number == message.session:
            session.last_message_at = trio.current_time()
            self._handle_in_session(customer, session, message)
        else:
            self._wire.send(peer, messages.Gone(message.session, "lost"))

    def _handle_in_session(
        self, customer: Customer, session: BuyerSession, message: messages.ToSeller
    ) -> None:
        match message:
            case messages.Call():
                self._receive_input(customer, session, message)
            case messages.Pay():
                self._handle_payment(customer, message)
            case messages.Ping():
                self._answer_ping(customer, session)
            case messages.Follow():
                self._handle_follow(customer, session, message)
            case messages.Release():
                known = [customer.runs[id_] for id_ in customer.runs.keys() & set(message.runs)]
                self.billing.note_loss(customer.buyer, sum(map(self._runs.drop, known)))
            case messages.Cancel() if message.call in session.runs:
                self._runs.cancel(session.runs[message.call])

    def on_away(self, peer: bytes) -> None:
        self._end_session(peer)

    def _answer_ping(self, customer: Customer, session: BuyerSession) -> None:
        session.answered_at = trio.current_time()
        self._wire.send(customer.buyer, messages.Ready(session.number))

    def _handle_payment(self, customer: Customer, pay: messages.Pay) -> None:
        for bill in self.billing.apply_payment(customer, pay):
            if (run := customer.runs.get(bill.run)) is None:
                continue
            run.paid += bill.price
            if not bill.is_last:
                self._runs.send_pending(run)
            elif run.is_paid_as_it_runs:
                run.is_in_window = False
            else:
                self._runs.drop(run)

    # --- quotes -------------------------------------------------------------------------------

    def _find_product_or_refusal(self, buyer: bytes, capability: bytes) -> Product | str:
        if self._totals.storage_error or self._is_stopping or not self._is_running:
            return "its node cannot take calls now"
        if pause_ms := self.billing.debtors.get_pause_ms(buyer, read_trio_ms()):
            return (
                f"this account left calls unpaid, and is served again in {pause_ms // 1000 + 1} s"
            )
        if (customer := self.customers.get(buyer)) and customer.waiting_bytes:
            total_bytes = sum(other.waiting_bytes for other in self.customers.values())
            if _exceeds_memory_limit(customer.waiting_bytes, total_bytes):
                return "it has no room for further results until this account fetches some"
        return self._products.find(capability, buyer)

    def _describe_capacity(self, capability: bytes, product: Product) -> messages.Capacity:
        calls = sum(run.capability == capability for run in self.list_runs() if run.work)
        return self._products.describe_capacity(capability, product.jobs, calls)

    def _has_queue(self, run: SoldRun) -> bool:
        product = self._products.find(run.capability, run.customer.buyer)
        return (
            not isinstance(product, str)
            and self._describe_capacity(run.capability, product).queue > 0
        )

    def _send_quote(self, buyer: bytes, requested_id: bytes) -> messages.Quote:
        quote = self._make_quote(buyer, requested_id)
        self._wire.send(buyer, quote)
        return quote

    def _make_quote(self, buyer: bytes, requested_id: bytes) -> messages.Quote:
        capability = (
            self._products.choose_any(buyer)
            if requested_id == messages.ANY_PRODUCT
            else requested_id
        )
        product = self._find_product_or_refusal(buyer, capability)
        if isinstance(product, str):
            return messages.Quote(requested_id, None, 1, product, wide_tabs=True, keeps_runs=True)
        is_timed = self._products.is_timed(capability)
        stored = self._products.find_stored(capability)
        model = self._products.models.get(capability)
        account_max = 0
        if self._debts.may_begin(buyer) and (credit := self.billing.count_credit(buyer)):
            account_max = min(self._debts.get(buyer, self._me).amount + credit, _AMOUNT_MAX)
        return messages.Quote(
            requested_id,
            product.rates,
            messages.WINDOW_MAX if stored else choose_window(product.jobs),
            slots=min(product.jobs, messages.WINDOW_MAX) if is_timed else UNSET,
            context=UNSET if model is None else model.context,
            wide_tabs=True,
            per_core=is_timed or UNSET,
            capacity=self._describe_capacity(capability, product),
            keeps_runs=True,
            account_max=account_max or UNSET,
            load=UNSET if model is None else model.describe_load(buyer),
            grows=model is not None or UNSET,
            takes_messages=model is not None or UNSET,
            queues=stored is not None or UNSET,
            bid=stored.make_bid(buyer, product.rates) if stored else UNSET,
        )

    # --- sessions -----------------------------------------------------------------------------

    def _find_tab(self, buyer: bytes, statement: bytes) -> TabTerms | None:
        """The tab of a signed total, if calls may be billed to it. Raises InvalidBytes."""
        totals = self._totals
        cover = totals.read_cover(buyer, self._me)
        _, total = verify_total(statement, self._node.network, self._node.main_id)
        terms = totals.make_terms(buyer, self._me, total.tab)
        is_current = cover.credits and cover.tab == total.tab and not totals.is_superseded(terms)
        if not is_current or totals.is_expired(buyer, self._me) or total.amount < cover.total_min:
            return None
        return terms

    def _begin_session(self, buyer: bytes, begin: messages.BeginSession) -> None:
        if begin.runs is UNSET:
            detail = (
                f"the buyer's release is too old; upgrade Econode on {compute_peer_id(buyer)},"
                " and restart its node"
            )
            self._wire.send(buyer, messages.Gone(begin.session, "lost", detail))
            return
        terms = self._find_tab(buyer, begin.total)
        has_account = bool(begin.account) and self._debts.is_usable
        # If the two ledgers differ and the committee works, they will agree in a moment.
        needs_no_tab = bool(begin.runs) and not self._totals.read_cover(buyer, self._me).credits
        needs_no_tab = needs_no_tab or buyer in self._node.own_machines
        may_begin = terms or (
            has_account and (needs_no_tab or self._debts.is_committee_unreachable)
        )
        if not (may_begin and self._is_running):
            self._release_tab(buyer, begin)
            self._wire.send(buyer, messages.Gone(begin.session, "unknown"))
            return
        self._end_session(buyer)
        till = account = None
        new_on_tab = new_on_account = 0
        if terms is not None:
            till, new_on_tab = self.billing.open_till(terms, begin.total)
        if has_account:
            account_terms = self._totals.make_terms(buyer, self._me, ACCOUNT_TAB)
            account, new_on_account = self.billing.open_till(account_terms, begin.account or b"")
        customer = self.customers.setdefault(buyer, Customer(buyer))
        customer.till = till
        customer.has_account = has_account
        customer.session = BuyerSession(begin.session, account)
        self._reconcile_runs(customer, begin.runs, new_on_tab + new_on_account)
        known = tuple(
            messages.KnownRun(run.id, None if run.has_input else run.input_bytes)
            for run in customer.runs.values()
        )
        ready = messages.Ready(
            begin.session,
            till.signed if till else begin.total,
            known,
            account.signed if account else UNSET,
        )
        self._wire.send(buyer, ready)

    def _release_tab(self, buyer: bytes, begin: messages.BeginSession) -> None:
        """Let a lapsed tab close if its buyer has lost its runs, and so would never renew it."""
        if customer := self.customers.get(buyer):
            for id_ in customer.runs.keys() - {wanted.run for wanted in begin.runs or ()}:
                customer.runs[id_].holds_tab = False

    def _reconcile_runs(
        self, customer: Customer, wanted: tuple[messages.WantedRun, ...], newly_signed: int
    ) -> None:
        """Drop the runs not in `wanted`, and credit payments that were lost with the last session.

        The buyer says which runs those were for. A run is dropped if the totals fall short of that
        by more than one step of its time, which a crash of the buyer can cause. The rest of the
        payments was for the runs that it has released since: their files may still be unfetched.
        """
        paid_by_run = {entry.run: entry.paid for entry in wanted}
        backing = newly_signed + customer.unconfirmed
        customer.unconfirmed = unpaid = 0
        released = [run for run in customer.runs.values() if run.id not in paid_by_run]
        for run in [run for run in customer.runs.values() if run.id in paid_by_run]:
            claimed = max(0, min(paid_by_run[run.id], run.billed) - run.paid)
            step = run.rates.compute_price(run.input_bytes, UNSIGNED_MS_MAX)
            run.forgiven += max(0, claimed - max(0, backing))
            if run.forgiven > step:
                unpaid += self._runs.drop(run)
            else:
                run.paid += claimed
                backing -= claimed
        for run in sorted(released, key=SoldRun.count_unpaid):
            credited = max(0, min(backing, run.count_unpaid()))
            run.paid += credited
            backing -= credited
            unpaid += self._runs.drop(run)
        self.billing.note_loss(customer.buyer, unpaid - backing)

    def _end_session(self, buyer: bytes, reason: str = "") -> None:
        """End a session, but not its runs. If `reason` is given, it is sent to the buyer."""
        customer = self.customers.get(buyer)
        if customer is None or (session := customer.session) is None:
            return
        customer.session = None
        for run in list(session.runs.values()):
            # The buyer's next program knows nothing of this run, and needs the whole window.
            if run.is_paid_as_it_runs and not (run.follower and run.follower.offset):
                run.is_in_window = False
            self._runs.detach(run)
        if reason:
            self._wire.send(buyer, messages.Gone(session.number, "lost", reason))

    # --- calls --------------------------------------------------------------------------------

    def _handle_follow(
        self, customer: Customer, session: BuyerSession, follow: messages.Follow
    ) -> None:
        if (run := customer.runs.get(follow.run)) is None:
            fail = messages.Fail(session.number, follow.call, "failed", "it has no such run")
            self._wire.send(customer.buyer, fail)
            return
        if session.runs.get(follow.call, run) is not run:
            raise InvalidSchema("two runs with one call's number")
        if run.follower is None:
            if follow.cancelled:
                unpaid = run.count_unpaid()
                run.ceiling_ms = follow.ceiling_ms
                self.billing.lost += max(0, unpaid - run.count_unpaid())
            self._runs.attach(run, RunCursor(session, follow.call, follow.offset, run.paid))
        elif run.follower.offset is None:
            run.follower.offset = follow.offset
        run.ceiling_ms = max(run.ceiling_ms, follow.ceiling_ms)
        if run.ceiling is not None:
            run.ceiling.record_offer(follow.ceiling or 0, is_final=bool(follow.final))
        if follow.cancelled:
            self._runs.cancel(run)
        self._runs.send_pending(run)

    def _receive_input(
        self, customer: Customer, session: BuyerSession, call: messages.Call
    ) -> None:
        if call.more and len(call.data) < PIECE_BYTES_MAX:
            raise InvalidSchema("a short piece before the end of an input")
        run = session.runs.get(call.call) or self._open_run(customer, session, call)
        if run.failed is not None:
            return
        if run.has_input:
            raise InvalidSchema("input for a call that has started")
        run.pieces.append(call.data)
        run.input_bytes += len(call.data)
        customer.input_bytes += len(call.data)
        total_bytes = sum(other.input_bytes for other in self.customers.values())
        is_full = _exceeds_memory_limit(customer.input_bytes, total_bytes)
        if run.input_bytes > BODY_BYTES_MAX or is_full:
            self._refuse(run, "the seller has no room for so much input")
        elif not call.more:
            self._start_run(session, run)
        elif trio.current_time() > session.answered_at + _KEEPALIVE_SECONDS:
            self._answer_ping(customer, session)  # on a slow line, pings queue behind the input

    def _open_run(self, customer: Customer, session: BuyerSession, call: messages.Call) -> SoldRun:
        if call.run is UNSET:
            raise InvalidSchema("a call without the id of a run")
        if call.run in customer.runs:
            raise InvalidSchema("a call with the id of another run")
        if len(customer.runs) >= RUNS_MAX:
            raise InvalidSchema(f"more than {RUNS_MAX} runs")
        run = SoldRun(
            customer,
            call.run,
            call.capability,
            call.rates,
            call.limits or None,
            ceiling_ms=call.ceiling_ms or 0,
            limit_ms=call.limit_ms or 0,
        )
        if call.ceiling is not UNSET and run.limits:
            run.ceiling = SoldCeiling(call.ceiling, call.budget or 0)
        customer.runs[run.id] = run
        self._runs.attach(run, RunCursor(session, call.call, 0))
        return run

    def _refuse(self, run: SoldRun, reason: str) -> None:
        self._runs.fail(run, CallFailed("failed", reason))

    def _start_run(self, session: BuyerSession, run: SoldRun) -> None:
        buyer = run.customer.buyer
        capability = run.capability
        data = b"".join(run.pieces)
        run.pieces.clear()
        product = self._find_product_or_refusal(buyer, capability)
        if isinstance(product, str):
            self._runs.fail(run, CallFailed("failed", product))
            return
        run.is_stored = self._products.is_stored(capability)
        if run.is_stored and len(run.customer.runs) > STORED_MAX:
            self._refuse(run, f"it keeps at most {STORED_MAX:,} jobs of one account; use --each")
            return
        window = max(session.windows.get(capability, 0), choose_window(product.jobs))
        session.windows[capability] = window
        runs = run.customer.runs.values()
        unpaid = [
            other for other in runs if other.fills_window() and other.capability == capability
        ]
        running = sum(not other.state.is_over for other in unpaid)
        if not self._accepts_rates(run, product, data) or running > window:
            self._send_quote(buyer, capability)
            self._runs.fail(run, CallFailed("repriced", "its rates or its window have changed"))
            return
        if len(unpaid) > window:
            self._refuse(run, "more calls are unpaid than the seller allows")
            return
        try:
            meter = product.make_meter(data)
            if run.limits is not None:
                meter.narrow(run.limits, grows=run.ceiling is not None)
        except InvalidBytes as error:
            self._runs.fail(run, CallFailed("rejected", str(error)))
            return
        self._runs.start(run, product.run, data, meter)

    def _accepts_rates(self, run: SoldRun, product: Product, data: bytes) -> bool:
        """Whether a call names the product's rates, or those for all the cores that it reserves.
        A buyer of release 0.7.0 may name the rates of one core for any pack."""
        if stored := self._products.find_stored(run.capability):
            return stored.accepts_rates(run.customer.buyer, product.rates, run.rates, data)
        if run.rates == product.rates or self._products.has_just_quoted(run.capability, run.rates):
            return True
        try:
            cores = read_head(data).cores if self._products.is_timed(run.capability) else 1
        except InvalidPack:
            return False
        return run.rates == product.rates.scale_to_cores(cores)
