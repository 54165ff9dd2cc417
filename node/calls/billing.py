"""Bills a seller's runs, takes the buyers' signed totals, and limits what they may owe.

A bill goes to the buyer's tab (its escrow for this seller) if the cover suffices, and else on
account. Amounts are in millionths of a credit.
"""

from functools import lru_cache

import trio
from msgspec import UNSET

from identity.errors import InvalidSchema
from node.calls.debts import Debts
from node.calls.sales import Customer, RunCursor, SoldRun
from node.calls.totals import Totals
from node.calls.wire import CallWire
from node.machine.beat import read_trio_ms
from node.place import NodeContext
from protocols.calls import messages
from protocols.calls.accounts import ACCOUNT_TAB
from protocols.calls.metering import BYTES_PER_TOKEN
from protocols.calls.rates import MICRO
from protocols.calls.selling import Debtors, IssuedBill, SellerTab
from protocols.calls.tabs import TabTerms

CHARGE_MS = 10_000
"""A present buyer signs for a run's time in steps of this length."""
UNSIGNED_MS_MAX = 2 * CHARGE_MS
"""A result is held back while more of its run time than this is unpaid."""
_read_total = lru_cache(1_024)(TabTerms.read)


class Billing:
    """Charges buyers for runs. A `SellerTab` tracks the bills and signed total of one tab or
    account.

    A run's `RunCursor` is the call through which its buyer receives charges and output. The
    counters `calls`, `earned` and `lost` run since the node started.
    """

    def __init__(self, node: NodeContext, customers: dict[bytes, Customer]) -> None:
        self._me = node.key.public
        self._wire = node.services[CallWire]
        self._totals = node.services[Totals]
        self._debts = node.services[Debts]
        self._customers = customers
        self.debtors = Debtors()
        self.calls = self.earned = self.lost = 0

    def open_till(self, terms: TabTerms, statement: bytes) -> tuple[SellerTab, int]:
        """Begin a session's till from the buyer's total. Also returns how much of that total is new
        to this node. Raises InvalidBytes."""
        till = SellerTab(terms)
        if terms.tab == ACCOUNT_TAB:
            stored = self._debts.get(terms.buyer, self._me).statement
        else:
            stored = self._totals.get(terms) or b""
        if stored:
            till.accept_total(stored)
        before = till.amount
        self._apply_signed_total(till, statement)
        return till, max(0, self._count_backed(till) - before)

    def apply_payment(self, customer: Customer, pay: messages.Pay) -> list[IssuedBill]:
        """Return the bills that a signed total pays. Raises InvalidBytes."""
        assert customer.session is not None
        till = customer.session.account if pay.on_account else customer.till
        if till is None:
            raise InvalidSchema("a payment that was not asked for")
        return self._apply_signed_total(till, pay.total)

    def _apply_signed_total(self, till: SellerTab, statement: bytes) -> list[IssuedBill]:
        signed_before = till.signed
        amount_before = till.amount
        paid = till.accept_total(statement)
        if till.signed == signed_before:
            return paid
        if till.terms.tab == ACCOUNT_TAB:
            self._debts.put(till.terms.buyer, self._me, till.amount, statement)
        else:
            self._totals.put(till.terms, statement)
        if signed_before and (earned := self._count_backed(till) - amount_before) > 0:
            self.earned += earned
            self.debtors.note_payment(till.terms.buyer, earned)
        return paid

    def _count_backed(self, till: SellerTab) -> int:
        """The part of the signed total that the tab covers, or that was billed on account."""
        if till.terms.tab == ACCOUNT_TAB:
            return min(till.amount, self._debts.get(till.terms.buyer, self._me).billed)
        return min(till.amount, self._read_cover(till))

    def note_loss(self, buyer: bytes, amount: int) -> None:
        if amount > 0:
            self.lost += amount
            self.debtors.note_loss(buyer, amount, read_trio_ms())

    # --- what a buyer can pay ---------------------------------------------------------------------

    def _read_cover(self, till: SellerTab) -> int:
        cover = self._totals.read_cover(till.terms.buyer, self._me)
        return cover.credits * MICRO if cover.tab == till.terms.tab else 0

    def _count_unbilled_cover(self, customer: Customer) -> int:
        till = customer.till
        if till is None:
            return 0
        return max(0, self._read_cover(till) - till.billed)

    def read_signed(self, buyer: bytes) -> tuple[int, int, int]:
        """The number of the buyer's tab, its signed total there, and its total on account."""
        cover = self._totals.read_cover(buyer, self._me)
        terms = self._totals.make_terms(buyer, self._me, cover.tab)
        statement = self._totals.get(terms)
        total = _read_total(terms, statement).amount if statement else 0
        total = min(max(total, cover.total_min), cover.credits * MICRO)
        account = self._debts.get(buyer, self._me)
        return cover.tab, total, min(account.amount, account.billed)

    def _count_unsigned_cover(self, customer: Customer) -> int:
        if (till := customer.till) is not None:
            return max(0, self._read_cover(till) - till.amount)
        if not any(run.is_stored for run in customer.runs.values()):
            return 0
        # Stored runs go on after a restart, when no session has opened a till yet.
        _, total, _ = self.read_signed(customer.buyer)
        return self._totals.read_cover(customer.buyer, self._me).credits * MICRO - total

    def count_credit(self, buyer: bytes) -> int:
        """The further amount that the buyer may owe on account."""
        others = sum(
            customer.uncovered for customer in self._customers.values() if customer.buyer != buyer
        )
        return self._debts.count_credit(buyer, others)

    def try_reserve(self, run: SoldRun, amount: int) -> bool:
        """Reserve `amount` more for a run, if the buyer can pay that beside its other runs."""
        customer = run.customer
        shortfall = customer.reserved + amount - self._count_unbilled_cover(customer)
        if shortfall > 0:
            if not (customer.has_account and self._debts.may_begin(customer.buyer)):
                return False
            if customer.session and (account := customer.session.account):
                shortfall += account.billed - account.amount
            if shortfall > self.count_credit(customer.buyer):
                return False
        run.reserved += amount
        customer.reserved += amount
        return True

    def try_extend_reservation(self, run: SoldRun, amount: int) -> bool:
        """Reserve `amount` for an answer under way, if its buyer has signed all its charges."""
        return (
            not run.scope.cancel_called and run.paid >= run.billed and self.try_reserve(run, amount)
        )

    def refresh_unfunded_runs(self, customer: Customer, running: list[SoldRun]) -> list[SoldRun]:
        """Those of a customer's running runs for which neither cover nor credit is left."""
        cover = self._count_unsigned_cover(customer)
        unpaid = sum(run.count_unpaid() for run in customer.runs.values() if run.is_timed)
        customer.uncovered = max(0, unpaid - cover)
        # A run keeps this right: its buyer may be asleep when the committee returns.
        if running and customer.has_account and not self._debts.has_defaulted(customer.buyer):
            for run in running:
                run.may_owe = True
        if unpaid < cover:
            return []
        has_credit = customer.uncovered < self.count_credit(customer.buyer)
        return [run for run in running if run.rates.per_output and not (run.may_owe and has_credit)]

    # --- bills ------------------------------------------------------------------------------------

    def withholds(self, run: SoldRun) -> bool:
        """Whether the run's result is held back, because too much of its time is unpaid."""
        if not run.is_paid_as_it_runs:
            return False
        return run.count_unpaid() > run.rates.compute_price(run.units[0], UNSIGNED_MS_MAX)

    def charge_if_due(self, run: SoldRun) -> None:
        """Bill the time of a run that is not delivered yet, and report whether it is frozen."""
        follower = run.follower
        if (
            follower is None
            or follower.is_outcome_sent
            or follower.charged > run.paid
            or run.failed
        ):
            return
        inputs, run_ms = run.count_units()  # once, since the stopwatch runs on
        due = max(0, run.rates.compute_price(inputs, run_ms) - run.discount - follower.charged)
        is_idle = run.frozen or (
            run.state.is_over and (follower.offset is None or self.withholds(run))
        )
        is_report_due = run.frozen != follower.frozen or run_ms >= follower.charged_ms + CHARGE_MS
        price = self._cap_to_cover(run, follower, due)
        if run.is_stored and price:
            price = self._cap_to_credit(run.customer, follower, price)
            # Its billed time is slower than the clock while it uses few cores.
            is_report_due |= trio.current_time() >= follower.charged_at + CHARGE_MS / 1_000
            is_report_due |= bool(price) and self.withholds(run)
        has_ended = run.state.is_over and follower.offset is None and price == due
        is_end_unreported = has_ended and not follower.is_end_reported
        if not (is_report_due or (is_idle and price) or is_end_unreported):
            return
        charged = follower.charged
        on_account = bool(price) and self._record_charge(run, follower, price, is_last=False)
        follower.charged_ms = run_ms
        follower.charged_at = trio.current_time()
        follower.frozen = run.frozen
        follower.is_end_reported = has_ended
        ids = follower.session.number, follower.call
        charge = messages.Charge(*ids, run_ms, charged, price, on_account, run.frozen, has_ended)
        self._wire.send(run.customer.buyer, charge)

    def charge_answer(self, run: SoldRun) -> None:
        """Ask for a higher ceiling for a model's answer if that is due, and bill the output that
        was streamed. The input waits for the last bill, when its cached part is known."""
        follower = run.follower
        ceiling = run.ceiling
        if not (ceiling and ceiling.has_asked and follower and run.work) or run.failed:
            return
        frozen: messages.Frozen | None = "ceiling" if ceiling.is_frozen else None
        is_reported = (follower.wanted, follower.frozen) == (ceiling.wanted, frozen)
        if is_reported or follower.offset != run.output_bytes:
            return
        # Until its end, a stream is counted in events, and a server may send several for a token.
        _, counted_outputs = run.count_units()
        outputs = min(counted_outputs, run.work.meter.outputs_seen // BYTES_PER_TOKEN)
        total = max(run.billed, min(run.rates.per_output * outputs, ceiling.amount))
        charged = follower.charged
        price = (
            self._cap_to_cover(run, follower, total - charged) if run.work.meter.is_streamed else 0
        )
        on_account = bool(price) and self._record_charge(run, follower, price, is_last=False)
        follower.wanted = ceiling.wanted
        follower.frozen = frozen
        ids = follower.session.number, follower.call
        wire_amount_max = (1 << 63) - 1
        wanted = min(ceiling.wanted, wire_amount_max)
        charge = messages.Charge(*ids, 0, charged, price, on_account, frozen, wanted=wanted)
        self._wire.send(run.customer.buyer, charge)

    def send_bill(self, run: SoldRun, follower: RunCursor) -> None:
        due = max(0, run.compute_price() - follower.charged)
        price = self._cap_to_cover(run, follower, due)
        run.discount += due - price
        self.lost += due - price
        charged = follower.charged
        on_account = self._record_charge(run, follower, price, is_last=True)
        bill = messages.Bill(
            follower.session.number,
            follower.call,
            *run.count_units(),
            discount=run.discount or UNSET,
            report=run.report or UNSET,
            charged=charged or UNSET,
            on_account=on_account or UNSET,
            ran_ms=run.ran_ms or UNSET,
        )
        self.count(run, follower.charged)
        self._wire.send(run.customer.buyer, bill)
        if run.is_timed:  # the call's input and its payment
            self._wire.grant_read_allowance(run.customer.buyer, run.input_bytes, messages=2)

    def count(self, run: SoldRun, price: int) -> None:
        """Add a run to the statistics, once."""
        if not run.is_in_statistics:
            run.is_in_statistics = True
            self.calls += 1
            run_ms = run.count_units()[1] if run.is_timed else 0
            self._wire.on_billed(run.customer.buyer, self._me, run.ran_ms or run_ms, price)

    def _cap_to_cover(self, run: SoldRun, follower: RunCursor, price: int) -> int:
        if follower.session.account is not None:
            return price
        return min(price, self._count_unbilled_cover(run.customer))

    def _cap_to_credit(self, customer: Customer, follower: RunCursor, price: int) -> int:
        """The part of a price to charge now. A week's work must not all go on account."""
        account = follower.session.account
        if (cover := self._count_unbilled_cover(customer)) or account is None:
            return min(price, cover)
        unsigned = account.billed - account.amount
        return max(0, min(price, self.count_credit(customer.buyer) - unsigned))

    def _record_charge(
        self, run: SoldRun, follower: RunCursor, price: int, *, is_last: bool
    ) -> bool:
        """Add a price to the tab or to the account. Returns whether it went on account."""
        customer = run.customer
        till = customer.till
        if till is None or price > self._count_unbilled_cover(customer):
            till = follower.session.account or till
        assert till is not None
        till.bill(run.id, price, is_last=is_last)
        customer.release(run, price if run.ceiling and not is_last else None)
        follower.charged += price
        run.billed = max(run.billed, follower.charged)
        if till is customer.till:
            return False
        if follower.charged > run.billed_on_account:  # else an earlier session has counted it
            self._debts.note_billed(
                customer.buyer, min(price, follower.charged - run.billed_on_account)
            )
            run.billed_on_account = follower.charged
        return True
