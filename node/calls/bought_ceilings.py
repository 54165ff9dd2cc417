"""Raises the ceilings of the models' answers that this node buys, as their sellers ask.

A ceiling is the most that an answer may cost so far. It is reserved from the API token's limit and
from the tab's cover. Amounts are in millionths of a credit.
"""

import trio

from node.calls.debts import Debts
from node.calls.exchanges import BoughtCeiling, CallExchange, Supplier
from node.calls.prepayments import Prepayments
from node.calls.suppliers import Suppliers
from node.calls.wire import CallWire
from node.grants.words import advise_higher_limit
from node.place import NodeContext
from protocols.calls.messages import Ask
from protocols.calls.rates import MICRO

FROZEN_SECONDS_MAX = 60.0
"""How long an answer stands still for a prepayment, or for credits that other calls hold."""


class BoughtCeilings:
    """Grants or refuses sellers' requests for a higher ceiling."""

    def __init__(self, node: NodeContext, suppliers: Suppliers, prepayments: Prepayments) -> None:
        self._node = node
        self._suppliers = suppliers
        self._prepayments = prepayments
        suppliers.on_ceiling_wanted = self.raise_if_wanted

    def raise_if_wanted(self, supplier: Supplier, exchange: CallExchange) -> None:
        """Raise an answer's ceiling as far as is wanted and possible, or declare it final."""
        ceiling = exchange.ceiling
        if ceiling is None or ceiling.refusal or ceiling.wanted <= ceiling.amount:
            return
        if exchange.end is not None or exchange.cancelled_at is not None or not supplier.is_ready:
            return
        cap = self._node.config.calls.credits_max * MICRO
        shortfall = max(0, min(ceiling.wanted, cap) - ceiling.amount)
        funding_error = self._fund(supplier, exchange, ceiling.amount - ceiling.paid + shortfall)
        if raised := ceiling.payer.hold(min(shortfall, supplier.tab.free)):
            ceiling.amount += raised
            supplier.tab.resize(exchange.call, ceiling.amount - ceiling.paid)
            if ceiling.frozen_at is not None:
                is_enough = ceiling.amount >= ceiling.wanted
                ceiling.frozen_at = None if is_enough else trio.current_time()
        elif not shortfall:
            ceiling.refusal = (
                f"it has cost {cap // MICRO} credits, the limit by [calls] credits_max"
            )
        elif ceiling.frozen_at is not None:
            is_overdue = trio.current_time() > ceiling.frozen_at + FROZEN_SECONDS_MAX
            ceiling.refusal = self._find_refusal(ceiling, funding_error, is_overdue=is_overdue)
        if raised or ceiling.refusal:
            self._suppliers.follow(supplier, exchange)

    def _fund(self, supplier: Supplier, exchange: CallExchange, unpaid: int) -> str:
        """Start getting cover for an answer. Returns the reason if there will be none."""
        if self._node.services[Debts].is_committee_unreachable:
            if not supplier.tab.covers(unpaid):  # a quote says how far the seller works on account
                self._node.services[CallWire].send(supplier.seller, Ask(exchange.capability))
        elif nursery := self._suppliers.nursery:
            problem = self._prepayments.cover(supplier.tab, unpaid, nursery)
            return problem.detail if problem else ""
        return ""

    def _find_refusal(self, ceiling: BoughtCeiling, funding_error: str, *, is_overdue: bool) -> str:
        """Why an answer that stands still must end; empty while waiting may help."""
        payer = ceiling.payer
        if objection := payer.find_stop_reason():
            return objection.detail
        for fund in payer.list_funds():
            if payer.asker and fund.left <= fund.held:
                if fund.held > self._sum_held_by_frozen_answers(ceiling) and not is_overdue:
                    return ""
                grant = payer.asker.grant
                remedy = f"; {advise_higher_limit(grant)}" if grant.is_kept else ""
                return f"the API token {grant.name!r} has reached its spending limit{remedy}"
        if is_overdue and not funding_error:
            return f"the tab got no further cover in {FROZEN_SECONDS_MAX:.0f} s"
        return funding_error

    def _sum_held_by_frozen_answers(self, ceiling: BoughtCeiling) -> int:
        """The credits of this answer's token that waiting answers hold, and so will not release."""
        suppliers = self._suppliers.all.values()
        ceilings = (
            exchange.ceiling for supplier in suppliers for exchange in supplier.exchanges.values()
        )
        waiting = (
            other
            for other in ceilings
            if other and other.frozen_at is not None and not other.refusal
        )
        return sum(
            other.payer.reserved_micro
            for other in waiting
            if other.payer.asker == ceiling.payer.asker
        )
