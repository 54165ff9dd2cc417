"""Keeps a week's price of this buyer's detached commands in escrow, so that it can switch off.

A seller works beyond the cover only as far as its owner allows. The cover stays the buyer's until
it signs for the work. What is left returns when the tab lapses, a day after its last funding.
"""

from collections import defaultdict
from math import inf

import trio

from econode.exec.formats.messages import PRODUCT
from node.calls.buyer import Buyer
from node.calls.exchanges import BoughtRun
from node.calls.prepayments import ORDER_SECONDS_MAX, Prepayments
from node.calls.totals import Totals
from node.exec.queue.store import RunStore
from node.home.config_calls import CallsConfig
from node.machine.beat import await_beat
from node.place import NodeContext
from node.services.trading import describe_trading
from protocols.calls.rates import MICRO, round_up
from protocols.calls.reserves import RENEW_MS
from protocols.calls.routing import CallExperience

COVERED_MS = 7 * 86_400_000
_PAUSE_SECONDS = 60.0
"""The least time between two fundings of a tab that nobody waits for. Each costs a fee."""
_POLL_SECONDS = 0.05


class RunCover:
    """Funds and renews the tabs at the sellers that have commands of this account."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._buyer = node.services[Buyer]
        self._prepayments = node.services[Prepayments]
        self._totals = node.services[Totals]
        self._store = node.services[RunStore]
        self._is_limit_lowered = node.config.calls.prepaid_max < CallsConfig().prepaid_max
        """The default of `prepaid_max` is meant for calls, and would last for two hours."""
        self._funded_at: dict[bytes, float] = {}
        self._nursery: trio.Nursery | None = None

    async def load(self) -> None:
        for seller, _, (tab, cover) in await self._store.read_all("cover", tuple[int, int]):
            self._prepayments.exempt(seller, tab, cover)

    async def run(self) -> None:
        async with trio.open_nursery() as self._nursery:
            while True:
                await await_beat(1.0)
                for seller, runs in self._list_runs().items():
                    funded_at = self._funded_at.get(seller, -inf)
                    is_due = trio.current_time() > funded_at + _PAUSE_SECONDS
                    if is_due and (credits := self._plan_upkeep(seller, runs)):
                        await self._fund(seller, credits)

    async def arrange(self, seller: bytes) -> int | None:
        """Cover the detached commands at a seller, as far as possible.

        Returns the milliseconds for which they can work at their highest rate without this node,
        or None if credits set no limit.
        """
        with trio.move_on_after(ORDER_SECONDS_MAX):
            await self._wait_for_fundings(seller)
            if self._nursery and (credits := self._plan(seller, self._list_runs()[seller])):
                # A funding must not be cancelled, since the committee may record it all the same.
                await self._nursery.start(self._fund, seller, credits)
                await self._wait_for_fundings(seller)
        runs = self._list_runs()[seller]
        if not (rate := self._sum_rates(seller, runs)):
            return None
        tab = self._buyer.suppliers.get(seller).tab
        available = max(0, tab.unspent_micro) + tab.credit
        if available >= self._sum_prices(runs, inf):
            return None
        return min(COVERED_MS, available // rate)

    async def _wait_for_fundings(self, seller: bytes) -> None:
        while describe_trading(self._node.main).works and not self._prepayments.may_fund(seller):
            await trio.sleep(_POLL_SECONDS)

    def _list_runs(self) -> defaultdict[bytes, list[BoughtRun]]:
        by_seller = defaultdict[bytes, list[BoughtRun]](list)
        for run in self._buyer.suppliers.runs.records.values():
            if run.capability == PRODUCT and run.rates.per_output:
                by_seller[run.seller].append(run)
        return by_seller

    def _find_record(self, seller: bytes) -> CallExperience | None:
        market = self._buyer.markets.get(PRODUCT)
        return market.records.get(seller) if market else None

    def _sum_rates(self, seller: bytes, runs: list[BoughtRun]) -> int:
        """The most that the runs can cost in a millisecond. They share the seller's cores."""
        rates = [run.rates.per_output for run in runs if _needs_cover(run)]
        record = self._find_record(seller)
        machine_rate = record.slots * record.rates.per_output if record and record.rates else 0
        if record and record.quote and record.quote.bid:
            machine_rate = max(machine_rate, record.slots * record.quote.bid.rate)
        return min(sum(rates), max([machine_rate, *rates]))

    def _sum_prices(self, runs: list[BoughtRun], ms_max: float) -> int:
        """The most that the runs can still cost, if each works for at most `ms_max`."""
        return sum(
            run.rates.per_output * int(min(ms_max, self._buyer.runs.count_payable_ms(run)))
            for run in runs
            if _needs_cover(run)
        )

    def _sum_wanted(self, seller: bytes, runs: list[BoughtRun]) -> int:
        at_full_rate = self._sum_rates(seller, runs) * COVERED_MS
        return round_up(min(self._sum_prices(runs, COVERED_MS), at_full_rate))

    def _plan(self, seller: bytes, runs: list[BoughtRun]) -> int:
        """The credits to add to a tab. The sellers share half of the account's credits."""
        main = self._node.main
        if not main.committee.rules.escrowed_tabs:  # unused cover would not return
            return 0
        wanted = self._sum_wanted(seller, runs)
        all_wanted = sum(self._sum_wanted(*pair) for pair in self._list_runs().items())
        unspent = self._buyer.suppliers.get(seller).tab.unspent_micro // MICRO
        free = main.chain.state.stake.get(self._node.key.public, "free")
        half = (free + sum(self._prepayments.list_unspent().values())) // 2
        target = min(wanted, half * wanted // max(1, all_wanted))
        credits = min(target - unspent, free - half // 2)  # earlier cover cannot be taken back
        if self._is_limit_lowered:
            limit = self._node.config.calls.prepaid_max
            credits = min(credits, limit - sum(self._prepayments.list_unspent().values()))
        is_worth_fee = credits > target // 20
        return credits if is_worth_fee else 0

    def _plan_upkeep(self, seller: bytes, runs: list[BoughtRun]) -> int:
        if self._totals.has_term_ended(self._node.key.public, seller, -RENEW_MS):
            return 1  # any funding renews the tab's term
        supplier = self._buyer.suppliers.get(seller)
        if not supplier.is_ready:
            self._funded_at.pop(seller, None)
            return 0
        if seller not in self._funded_at:  # first hear which runs have ended meanwhile
            self._funded_at[seller] = trio.current_time()
            return 0
        return self._plan(seller, runs)

    async def _fund(
        self,
        seller: bytes,
        credits: int,
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        task_status.started()
        if not (describe_trading(self._node.main).works and self._prepayments.may_fund(seller)):
            return
        self._funded_at[seller] = trio.current_time()
        is_funded = await self._prepayments.fund(seller, credits)
        if is_funded and credits > 1 and not self._is_limit_lowered:
            cover = self._totals.read_cover(self._node.key.public, seller)
            self._prepayments.exempt(seller, cover.tab, cover.credits)
            self._store.put(("cover", seller, b""), (cover.tab, cover.credits))


def _needs_cover(run: BoughtRun) -> bool:
    return run.is_kept and not (run.has_ended or run.is_cancelled)
