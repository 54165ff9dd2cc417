"""Lets unfinished calls outlive a seller's restart. Their product stores their terms.

Such a call may wait for days, so it reserves no cover, and takes no place in its buyer's window.
"""

from collections.abc import Awaitable, Callable

import msgspec

from econode.exec.formats.states import RunState
from econode.formats.direct_packs import PackHead, encode_input
from node.calls.billing import UNSIGNED_MS_MAX, Billing
from node.calls.products import CallWork, Stopwatch
from node.calls.sales import Customer, SoldRun
from node.calls.sold_runs import SoldRuns
from node.machine.clock import read_elapsed_ms
from protocols.calls.rates import Rates
from protocols.calls.timed import TimeMeter


class CallTerms(msgspec.Struct, frozen=True):
    """A stored call's rates, limits and payments. Amounts are in millionths of a credit."""

    rates: Rates
    ceiling_ms: int
    limit_ms: int
    paid: int
    has_account: bool
    holds_tab: bool
    signed: tuple[int, int, int] | None
    """The buyer's tab, its total there, and its total on account. What the buyer has signed since
    may have paid this call. None if the call has not begun."""
    unconfirmed: int


class StoredCall:
    """A product's view of one of its stored calls."""

    def __init__(self, run: SoldRun, billing: Billing) -> None:
        assert run.work is not None
        self._run = run
        self._work = run.work
        self._billing = billing
        self.buyer = run.customer.buyer
        self.id = run.id
        self._unsigned_ms_max = UNSIGNED_MS_MAX // 10

    @property
    def is_cancelled(self) -> bool:
        """Whether the call has been ended for good, and not just by the node's stop."""
        return self._run.scope.cancel_called

    @property
    def is_released(self) -> bool:
        return self._run.state is RunState.RELEASED

    def is_paid(self) -> bool:
        """Whether signed payments cover nearly all the time so far."""
        # The ceiling does not count here, since a buyer can lower it as it cancels.
        _, run_ms = self._work.count_units()
        due = self._run.rates.per_output * (run_ms - self._unsigned_ms_max) - self._run.paid
        return due <= 0 or due <= self._count_own_unconfirmed()

    def _count_own_unconfirmed(self) -> int:
        """The part of the unconfirmed payments that no other run of the buyer needs.

        The last payment before a stop often comes after the record was stored. The buyer is then
        done with the call, and may never begin the session that would confirm it.
        """
        customer = self._run.customer
        if not customer.unconfirmed:
            return 0
        others = (run for run in customer.runs.values() if run is not self._run)
        return customer.unconfirmed - sum(run.count_unpaid() for run in others)

    def set_pace(self, pace: float) -> None:
        """Note that a real second can cost so many billed ones. A high rate that is never reached
        must not let more work stay unsigned."""
        self._unsigned_ms_max = max(self._unsigned_ms_max, round(pace * UNSIGNED_MS_MAX))

    def set_stopwatch(self, stopwatch: Stopwatch) -> None:
        self._work.turn = stopwatch
        assert isinstance(self._work.meter, TimeMeter)
        self._work.meter.backdate(stopwatch.read_ms())

    def hold_tab(self) -> None:
        """Keep the buyer's tab open after its term. The buyer must renew it when it returns."""
        self._run.holds_tab = True

    def read_terms(self) -> CallTerms:
        run = self._run
        customer = run.customer
        return CallTerms(
            run.rates,
            run.ceiling_ms,
            run.limit_ms,
            run.paid,
            customer.has_account,
            run.holds_tab,
            self._billing.read_signed(self.buyer) if self._work.has_begun else None,
            customer.unconfirmed,
        )


class StoredCalls:
    def __init__(self, customers: dict[bytes, Customer], runs: SoldRuns, billing: Billing) -> None:
        self._customers = customers
        self._runs = runs
        self._billing = billing

    def get(self, work: CallWork) -> StoredCall:
        return StoredCall(self._customers[work.buyer].runs[work.run], self._billing)

    def restore(
        self,
        buyer: bytes,
        id_: bytes,
        capability: bytes,
        terms: CallTerms,
        perform: Callable[[CallWork], Awaitable[None]],
    ) -> StoredCall:
        """Continue a call of the node's last start. Call this while the node loads."""
        customer = self._customers.setdefault(buyer, Customer(buyer))
        customer.has_account = terms.has_account
        unconfirmed = terms.unconfirmed + self._count_signed_since(buyer, terms)
        customer.unconfirmed = max(customer.unconfirmed, unconfirmed)
        run = customer.runs[id_] = SoldRun(
            customer,
            id_,
            capability,
            terms.rates,
            ceiling_ms=terms.ceiling_ms,
            limit_ms=terms.limit_ms,
            is_stored=True,
            holds_tab=terms.holds_tab,
            paid=terms.paid,
            billed=terms.rates.compute_price(0, terms.limit_ms),  # the last bills are unknown
        )
        meter = TimeMeter(encode_input(PackHead(0, 0, 0), []), read_elapsed_ms)
        self._runs.start(run, perform, b"", meter)
        return StoredCall(run, self._billing)

    def _count_signed_since(self, buyer: bytes, terms: CallTerms) -> int:
        if terms.signed is None:
            return 0
        old_tab, old_total, old_on_account = terms.signed
        tab, total, on_account = self._billing.read_signed(buyer)
        on_tab = total - old_total if tab == old_tab else total
        return max(0, on_tab) + max(0, on_account - old_on_account)
