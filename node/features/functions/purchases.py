"""Buys the runs of a job's packs (batches of function calls) directly from sellers.

Each pack has an allowance: the most run time that the buyer pays for. The allowance is lowered if
the available credits would not pay for it, and the pack's bill is counted against the job.

A job is the set of one program's calls, with an optional budget. Packs are paid from a tab, the
prepaid balance at their seller. `native` is the id of the capability that runs Python functions.
"""

from collections import Counter
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass
from functools import partial
from weakref import WeakValueDictionary

import trio

from crdt.facts.resources import Needs
from crdt.facts.tasks import FileRef
from econode.formats.direct_packs import ALLOWANCE_MS_MIN, decode_input, replace_head
from econode.formats.file_calls import find_files
from econode.formats.pack_format import LEFT_OUT, InvalidPack, read_statuses
from identity.keys import compute_peer_id
from node.features.calls.buyer import Buyer, Order
from node.features.calls.deals import Paid
from node.features.calls.market import UNREACHED, Market
from node.features.calls.prepayments import Demand, Prepayments
from node.features.calls.spending import Spending
from node.features.functions.sellers import Sellers
from node.features.jobs.service import Jobs
from node.features.jobs.store import Job
from node.grants.purse import ASKER
from node.machine.clock import read_elapsed_ms
from node.place import NodeContext
from node.problem import Problem
from node.services.files import Files
from node.services.trading import describe_trading
from protocols.calls.allowance import Fund, fit_allowance
from protocols.calls.rates import MICRO, Rates, round_up
from protocols.calls.routing import Record
from protocols.calls.timed import TimeMeter

_WAIT_SECONDS = 0.05
_SLACK_PARTS = 8
"""Packs do not count on the last 1/_SLACK_PARTS of the cover that a tab could get. Otherwise every
bill would cause a funding, and its fee."""
_make_meter = partial(TimeMeter, read_ms=read_elapsed_ms)


@dataclass(slots=True)
class Purchase:
    """One pack to buy. `run` identifies the current attempt at the pack's job. `least_ms` is the
    smallest allowance with which running the pack is still worthwhile.

    `Purchases.buy` sets `allowance_ms` and `paid` (the bill) as they become known, even if the pack
    is cancelled.
    """

    run: str
    native: bytes
    seller: bytes
    data: bytes
    least_ms: int
    allowance_ms: int = 0
    paid: Paid | None = None


@dataclass(frozen=True, slots=True)
class _Claim:
    """A pack's request for credits. `rates` include its cores. `slots` counts the packs with its
    needs that its seller runs at once, and `all_slots` those at all sellers."""

    job: Job
    seller: bytes
    rates: Rates
    size: int
    asked_ms: int
    least_ms: int
    slots: int
    all_slots: int

    def price(self, run_ms: int) -> int:
        return self.rates.compute_price(self.size, run_ms)


class Purchases:
    """Buys packs within their jobs' budgets. Async methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node, self._buyer, self._jobs = node, node.services[Buyer], node.services[Jobs]
        self._sellers, self._store = node.services[Sellers], node.services[Files].store
        self._prepayments = node.services[Prepayments]
        self._spending = node.services[Spending]
        self._held = Counter[int | None]()
        """By API token, or None for the owner: the most that its admitted packs may cost."""
        self._queues = WeakValueDictionary[tuple[bytes, bytes], trio.StrictFIFOLock]()
        """By job and seller: the lock at which packs queue for credits."""
        self._released = trio.lowlevel.ParkingLot()

    async def buy(self, purchase: Purchase) -> list[bytes]:
        """Have the seller run a pack, and return the pieces of its output."""
        try:
            head, items = decode_input(purchase.data)
        except InvalidPack as error:
            raise Problem("invalid-request", f"the pack cannot be read: {error}") from None
        job, market = self._jobs.get_run(purchase.run), self._sellers.get_market(purchase.native)
        name, record = compute_peer_id(purchase.seller), market.records.get(purchase.seller)
        if record is None or (rates := record.rates) is None:
            raise Problem("seller-failed", f"seller {name}: {UNREACHED}", status=502)
        needs = Needs(head.memory_bytes, head.cores)
        cores = self._sellers.count_paid_cores(market, needs) if record.bills_cores else 1
        slots, all_slots = self._count_slots(market, record, needs)
        asked_ms = max(1, head.allowance_ms)
        claim = _Claim(
            job=job,
            seller=purchase.seller,
            rates=rates.scale_to_cores(cores),
            size=len(purchase.data),
            asked_ms=asked_ms,
            least_ms=min(max(purchase.least_ms, ALLOWANCE_MS_MIN), asked_ms),
            slots=slots,
            all_slots=all_slots,
        )
        allowance_ms = await self._wait_for_allowance(claim)
        purchase.allowance_ms, data = allowance_ms, purchase.data
        if allowance_ms != head.allowance_ms:
            data = replace_head(data, head._replace(allowance_ms=allowance_ms))

        def judge(seller: bytes, quoted: Rates) -> str:
            objection = "" if quoted.is_within(rates) else "it has raised its rates"
            return objection or self._sellers.judge(purchase.native, seller, quoted)

        def on_paid(paid: Paid) -> None:
            purchase.paid = paid
            self._jobs.note_direct(job, name, 0, paid.outputs, paid.price)

        order = Order(market.capability, market.name, market.list_sellers, data, _make_meter)
        order.judge, order.seller, order.on_paid = judge, purchase.seller, on_paid
        order.cores = cores
        with self._hold(claim, claim.price(allowance_ms)), ExitStack() as pins:
            for root, size in {file[:2] for item in items for file in find_files(item)}:
                pins.enter_context(self._store.pin(FileRef(root, size)))
            pieces = (await self._buyer.call(order)).pieces
        with suppress(InvalidPack):  # an invalid result is left to the program to handle
            statuses = read_statuses(pieces[0], len(items))
            self._jobs.note_direct(job, name, len(statuses) - statuses.count(LEFT_OUT))
        return pieces

    def _count_slots(self, market: Market, record: Record, needs: Needs) -> tuple[int, int]:
        """The packs with these needs that run at once at one seller, and at all quoting sellers."""
        slots = max(1, self._sellers.count_slots(record, needs))
        others = (each for each in market.records.values() if each.rates and each is not record)
        return slots, slots + sum(self._sellers.count_slots(each, needs) for each in others)

    @contextmanager
    def _hold(self, claim: _Claim, most: int) -> Iterator[None]:
        """Hold a pack's highest price in its job's budget, its token's limit and its tab."""
        asker = ASKER.get()
        token = asker.grant.id if asker else None

        def add(amount: int) -> None:
            claim.job.reserved += amount
            self._held[token] += amount
            if not self._held[token]:
                del self._held[token]
            before = self._prepayments.demands.pop(claim.seller, None)
            if held := amount + (before.held if before else 0):
                self._prepayments.demands[claim.seller] = Demand(claim.slots, claim.all_slots, held)

        add(most)
        try:
            yield
        finally:
            add(-most)
            self._released.unpark_all()

    async def _wait_for_allowance(self, claim: _Claim) -> int:
        """Wait until credits are free for a pack, behind its job's earlier packs for that seller.
        The caller must hold the credits before it awaits anything else."""
        key = claim.job.record.id, claim.seller
        if key not in self._queues and (allowance_ms := self._fit_allowance(claim)):
            return allowance_ms
        async with self._queues.setdefault(key, trio.StrictFIFOLock()):
            while not (allowance_ms := self._fit_allowance(claim)):
                with trio.move_on_after(_WAIT_SECONDS):
                    await self._released.park()
            return allowance_ms

    def _fit_allowance(self, claim: _Claim) -> int | None:
        """Choose the pack's allowance in milliseconds: the requested one, lowered to one slot's
        share of the job's budget, of the API token's limit and of the cover at the seller.

        Returns None if the pack must wait, because other work holds those credits. Raises Problem.
        """
        job, asker = claim.job, ASKER.get()
        if job.record.is_cancelled:
            raise Problem("job-cancelled", "the job was cancelled", status=409)
        least = claim.price(claim.least_ms)
        sharing = min(claim.all_slots, _count_unfinished(job) or claim.all_slots)
        # `Buyer.call` refuses a pack whose least price is above `credits_max`.
        funds = [Fund(max(least, self._node.config.calls.credits_max * MICRO), 0, 1)]
        if (free := job.find_free()) is not None:
            # Wait while the job is opening tasks, because the credits for those tasks are not yet
            # included in `job.held`.
            if job.turn.locked() or (free < least and job.held):
                return None
            if free < least:
                raise _explain_budget(job, least)
            funds.append(Fund(free + job.reserved, job.reserved, sharing))
        if asker and (left := self._spending.find_left(asker)) is not None:
            if left < least and job.open:  # its tasks may cost less than they hold
                return None
            if left < least:
                self._spending.refuse(asker, least)
            funds.append(Fund(left, self._held[asker.grant.id], sharing))
        funds.append(self._find_cover(claim, least))
        return fit_allowance(claim.rates, claim.size, claim.asked_ms, claim.least_ms, funds)

    def _find_cover(self, claim: _Claim, least: int) -> Fund:
        """The cover that the seller's tab has or can get. Raises Problem."""
        tab = self._buyer.deals.get(claim.seller).tab
        demand = self._prepayments.demands.get(claim.seller)
        present = Fund(tab.left, demand.held if demand else 0, claim.slots)
        asked = claim.price(claim.asked_ms)
        if present.left >= max(claim.slots * asked, present.held + asked):
            return present
        if not describe_trading(self._node.main).works:
            if present.left < least:
                detail = "the tab has too little cover left, and the committee cannot add any now"
                raise Problem("not-ordered", detail, remedy="see `econode status`", status=503)
            return present
        reach = self._prepayments.find_reach(tab, Demand(claim.slots, claim.all_slots)) * MICRO
        # One pack is always admitted: `Buyer.call` funds it, or says why it cannot.
        return present._replace(left=max(present.left, reach - reach // _SLACK_PARTS, least))


def _count_unfinished(job: Job) -> int:
    """The calls that a job has left, by its program's last report; 0 if that does not say."""
    report = job.record.report
    return max(0, (report.total or 0) - (report.done or 0) - (report.failed or 0))


def _explain_budget(job: Job, needed: int) -> Problem:
    detail = (
        f"the job has paid {job.record.paid} credits of its budget of {job.record.order.budget},"
        f" and its next call may cost {round_up(needed)}"
    )
    return Problem("limit-reached", detail, remedy="raise the budget", status=403)
