"""Collects a seller's earnings from its tabs, and closes the tabs that have lapsed.

A tab is a buyer's escrow for one seller. The seller claims credits from it by sending the committee
the latest total that the buyer has signed.

A tab lapses when its term ends without new funding. The seller then has a grace period for its last
claim, and closes the tab.
"""

import logging
from contextlib import suppress
from itertools import count

import trio

from identity.errors import EconodeError
from node.calls.debts import Debts
from node.calls.seller import CallSeller
from node.calls.totals import Totals
from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.local_time import tell_clock
from node.place import NodeContext
from node.services.orders import order
from protocols.ledger.operations.tabs import ClaimTab, CloseTab
from protocols.ledger.tabs.rules import GRACE_MS, compute_payout
from protocols.ledger.tabs.store import HeldTab

logger = logging.getLogger("econode.calls")

CLAIM_SECONDS = 60
"""The interval between two rounds of claims."""
CLAIM_FEES = 100
"""The smallest claim, as a multiple of the operation fee. Closing a tab is free."""
SHUTDOWN_TIMEOUT_SECONDS = 2.0
"""The time limit for claiming at shutdown."""
SHUTDOWN_CLAIM_FEES = 10
"""The smallest claim at shutdown, as a multiple of the operation fee. It is lower than usual,
because the node may stay offline beyond the tab's grace period.
"""
AT_ONCE_CLAIM_FEES = 2
"""The smallest claim with `[agent] claim_at_once`. The seller then keeps at least half."""
_ROUNDS_PER_SWEEP = 60
"""Once in so many rounds, the lower threshold applies, since a machine may fail without warning."""
_LAST_CHANCE_MS = 6 * 3_600_000
_POLL_SECONDS = 1.0


class Claims:
    """Claims and closes this seller's tabs in the background. An operation that fails is sent again
    in the next round; the log has its reason."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._totals = node.services[Totals]
        self._seller = node.services[CallSeller]

    async def run(self) -> None:
        for round_number in count(1):
            tried: set[HeldTab] = set()
            for _ in range(CLAIM_SECONDS):
                await await_beat(_POLL_SECONDS)
                lapsed = {tab for tab in self._list_own_tabs() if tab.closes_ms} - tried
                idle = [tab for tab in lapsed if self._may_close(tab)]
                tried.update(idle)
                if idle:  # store the lapse first, or a restart could sell under a closed tab
                    await self._node.main.flush()
                await self._submit_all([self._make_close(tab) for tab in idle])
                if self._node.config.agent.claim_at_once:
                    await self._claim(AT_ONCE_CLAIM_FEES)
            is_sweep = round_number % _ROUNDS_PER_SWEEP == 0
            await self._claim(SHUTDOWN_CLAIM_FEES if is_sweep else CLAIM_FEES)

    def _may_close(self, tab: HeldTab) -> bool:
        left_ms = tab.closes_ms - self._node.main.estimate_agreed_ms()
        return self._seller.end_if_idle(tab.buyer, is_last_chance=left_ms < _LAST_CHANCE_MS)

    def _make_close(self, tab: HeldTab) -> CloseTab:
        _, statement = self._read(tab)
        return CloseTab(tab.buyer, tab.number, statement)

    async def leave(self) -> None:
        with trio.move_on_after(SHUTDOWN_TIMEOUT_SECONDS):
            await self._claim(SHUTDOWN_CLAIM_FEES)
        for warning in self.list_warnings():
            logger.warning("%s", warning, extra=about("earnings_unclaimed"))

    def list_warnings(self) -> list[str]:
        if not self._node.services[Debts].is_committee_unreachable:
            return []
        due = {tab: credits for tab in self._list_own_tabs() if (credits := self._read(tab)[0])}
        if not due:
            return []
        lapse_ms = min(tab.closes_ms or tab.ends_ms + GRACE_MS for tab in due)
        warning = (
            f"{sum(due.values())} earned credits cannot be claimed without the committee, and may"
            f" lapse from {tell_clock(lapse_ms)} on; have this node running when it returns"
        )
        return [warning]

    def _list_own_tabs(self) -> list[HeldTab]:
        main = self._node.main
        me = self._node.key.public
        tabs = [tab for tab in main.chain.state.books.tabs.list_of(me) if tab.seller == me]
        is_ready = tabs and self._totals.is_loaded and not main.seat.catch_up.is_behind()
        return tabs if is_ready else []

    def _read(self, tab: HeldTab) -> tuple[int, bytes | None]:
        """The credits that a tab owes this seller, and the buyer's signed total."""
        terms = self._totals.make_terms(tab.buyer, tab.seller, tab.number)
        statement = self._totals.get(terms)
        due = compute_payout(tab, terms.read(statement).amount) if statement else 0
        return due, statement

    async def _claim(self, fee_multiple: int) -> None:
        threshold = fee_multiple * max(1, self._node.main.chain.state.parameters.operation_fee)
        claims: list[ClaimTab | CloseTab] = []
        for tab in self._list_own_tabs():
            if tab.cover - tab.paid >= threshold:
                due, statement = self._read(tab)
                if statement and due >= threshold:
                    claims.append(ClaimTab(tab.buyer, statement))
        await self._submit_all(claims)

    async def _submit_all(self, bodies: list[ClaimTab | CloseTab]) -> None:
        async def send(body: ClaimTab | CloseTab) -> None:
            with suppress(EconodeError):
                await order(self._node.main, body)

        async with trio.open_nursery() as nursery:
            for body in bodies:
                nursery.start_soon(send, body)
