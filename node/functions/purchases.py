"""Buys the runs of a job's packs (batches of function calls) directly from sellers.

Each pack has an allowance: the most run time that the buyer pays for. The allowance is lowered if
the available credits would not pay for it, and the pack's bill is counted against the job. A pack
with an id is paid as it runs: its allowance is only the first estimate, and may be outlasted.

A job is the set of one program's calls, with an optional budget. Packs are paid from a tab, the
prepaid balance at their seller. `native` is the id of the capability that runs Python functions.
"""

from collections.abc import Callable, Iterator
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, replace
from functools import partial
from weakref import WeakValueDictionary

import trio

from crdt.facts.resources import Needs
from crdt.facts.tasks import FileRef
from econode.formats.direct_packs import ALLOWANCE_MS_MIN, decode_input, read_head, replace_head
from econode.formats.file_calls import find_files
from econode.formats.pack_format import LEFT_OUT, InvalidPack, read_statuses
from econode.text.quantities import format_count
from identity.keys import compute_peer_id
from node.calls.bought_runs import UNPAID_RUN_MS_MAX
from node.calls.buyer import Buyer
from node.calls.exchanges import BilledCall, BoughtRun
from node.calls.market import UNREACHED, CallMarket
from node.calls.orders import CallOrder
from node.calls.payer import RunPayer
from node.calls.prepayments import PackDemand, Prepayments
from node.calls.spending import Spending
from node.functions.sellers import FunctionSellerList
from node.grants.purse import ASKER
from node.machine.clock import read_clock_ms, read_elapsed_ms
from node.place import NodeContext
from node.problem import Problem
from node.services.agreed_prices import FUNCTIONS, AgreedPrices, price_time
from node.services.files import Files
from node.services.trading import describe_trading
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from protocols.calls.allowance import Fund, fit_allowance
from protocols.calls.rates import MICRO, Rates, round_up
from protocols.calls.routing import CallExperience
from protocols.calls.timed import TimeMeter

_WAIT_SECONDS = 0.05
_SLACK_PARTS = 8
"""Packs do not count on the last 1/_SLACK_PARTS of the cover that a tab could get. Otherwise every
bill would cause a funding, and its fee."""
_COVERED_MS_MAX = 600_000
"""A pack that is paid as it runs needs cover for at most this much time to begin."""
_make_meter = partial(TimeMeter, read_ms=read_elapsed_ms)


@dataclass(slots=True)
class PackPurchase:
    """One pack to buy. `run` identifies the current attempt at the pack's job. `least_ms` is the
    smallest allowance with which running the pack is still worthwhile.

    `PackPurchases.buy` sets `allowance_ms` and `paid` (the bill) as they become known, even if the
    pack is cancelled.
    """

    run: str
    native: bytes
    seller: bytes
    data: bytes
    least_ms: int
    id: bytes = b""
    """If set, sending the pack again resumes its run. Without `data`, it is only resumed."""
    limit_ms: int = 0
    is_kept: bool = False
    on_notice: Callable[[str], None] = lambda _: None
    market: CallMarket | None = None
    """Set for a product other than functions. The caller then checks the price, and the run never
    moves to another seller."""
    rates: Rates | None = None
    allowance_ms: int = 0
    paid: BilledCall | None = None
    bought: BoughtRun | None = None

    def read_bill(self) -> tuple[int, int]:
        """The price and the milliseconds that were paid."""
        if self.paid is not None:
            return self.paid.price, self.paid.outputs
        if self.bought:
            return (self.bought.paid, self.bought.paid_ms)
        return (0, 0)


@dataclass(frozen=True, slots=True)
class _CreditRequest:
    """A pack's request for credits. `rates` include its cores. `slots` counts the packs with its
    needs that its seller runs at once, and `all_slots` those at all sellers."""

    job: TrackedJob
    payer: RunPayer
    seller: bytes
    rates: Rates
    size: int
    asked_ms: int
    least_ms: int
    slots: int
    all_slots: int
    is_paid_as_it_runs: bool
    is_command: bool

    def price(self, run_ms: int) -> int:
        return self.rates.compute_price(self.size, run_ms)


class PackPurchases:
    """Buys packs within their jobs' budgets. Async methods raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._buyer = node.services[Buyer]
        self._jobs = node.services[Jobs]
        self._sellers = node.services[FunctionSellerList]
        self._files = node.services[Files]
        self._prepayments = node.services[Prepayments]
        self._spending = node.services[Spending]
        self._queues = WeakValueDictionary[tuple[bytes, bytes], trio.StrictFIFOLock]()
        """By job and seller: the lock at which packs queue for credits."""
        self._released = trio.lowlevel.ParkingLot()

    async def buy(self, purchase: PackPurchase) -> list[bytes]:
        """Have the seller run a pack, and return the pieces of its output. Call `finish` after."""
        job = self._jobs.get_run(purchase.run)
        try:
            items = decode_input(purchase.data)[1] if purchase.data else []
        except InvalidPack as error:
            raise Problem("invalid-request", f"the pack cannot be read: {error}") from None
        if purchase.market is not None:
            return await self._resume(purchase) or await self._begin(purchase, job)
        with ExitStack() as pins:
            for root, size in {
                (file.root, file.size) for item in items for file in find_files(item)
            }:
                pins.enter_context(self._files.store.pin(FileRef(root, size)))
                self._files.transfers.recipients.add(FileRef(root, size), purchase.seller)
                self._files.transfers.book.add([(root, purchase.seller)])
            pieces = await self._resume(purchase) or await self._begin(purchase, job)
        with suppress(InvalidPack):  # an invalid result is left to the program to handle
            statuses = read_statuses(pieces[0], len(items) or 1)
            calls = len(statuses) - statuses.count(LEFT_OUT)
            self._jobs.note_direct(job, compute_peer_id(purchase.seller), calls)
        return pieces

    def finish(self, purchase: PackPurchase, output_bytes: int | None) -> None:
        """Note that an output of this size has reached the program; None if it could not."""
        if purchase.bought is not None:
            self._buyer.runs.finish(purchase.bought, output_bytes)

    async def _resume(self, purchase: PackPurchase) -> list[bytes] | None:
        run = self._buyer.runs.find(purchase.id)
        if run is None:
            return None
        asker = ASKER.get()
        is_own = run.seller == purchase.seller and (asker is None or asker.grant.id == run.grant)
        if run.is_cancelled or not is_own or self._buyer.runs.is_attended(run):
            raise Problem("cancelled", "the run was cancelled, or is another's", status=409)
        purchase.bought = run
        run.is_kept = purchase.is_kept
        purchase.allowance_ms = run.limit_ms
        market = None if purchase.market else self._sellers.get_market(purchase.native)
        if (receipt := await self._buyer.resume(run, purchase.on_notice, market)) is None:
            return None
        purchase.paid = receipt.paid
        return receipt.pieces

    async def _begin(self, purchase: PackPurchase, job: TrackedJob) -> list[bytes]:
        market = purchase.market or self._sellers.get_market(purchase.native)
        record = market.records.get(purchase.seller)
        if record is None or (rates := record.rates) is None or not purchase.data:
            obstacle = (record and record.note) or UNREACHED
            reason = obstacle if purchase.data else "it no longer has this run"
            detail = f"seller {compute_peer_id(purchase.seller)}: {reason}"
            raise Problem("seller-failed", detail, status=502)
        if purchase.market is None:
            self._check_price(purchase.seller, rates, job)
        head = read_head(purchase.data)
        needs = Needs(head.memory_bytes, head.cores)
        slots, all_slots = self._count_slots(market, record, needs)
        asked_ms = max(1, head.allowance_ms)
        claim = _CreditRequest(
            job=job,
            payer=self._buyer.runs.make_payer(ASKER.get(), job, purchase.seller),
            seller=purchase.seller,
            rates=(purchase.rates or rates).scale_to_cores(head.cores),
            size=len(purchase.data),
            asked_ms=asked_ms,
            least_ms=min(max(purchase.least_ms, ALLOWANCE_MS_MIN), asked_ms),
            slots=slots,
            all_slots=all_slots,
            is_paid_as_it_runs=bool(purchase.id),
            is_command=purchase.market is not None,
        )
        allowance_ms, held_ms = await self._wait_for_allowance(claim)
        purchase.allowance_ms = allowance_ms
        data = purchase.data
        if allowance_ms != head.allowance_ms:
            data = replace_head(data, head._replace(allowance_ms=allowance_ms))
        if claim.is_paid_as_it_runs:
            purchase.bought = _make_run(purchase, claim, market.capability, held_ms)
            purchase.allowance_ms = purchase.bought.limit_ms
        order = CallOrder(
            market.capability,
            market.name,
            market.list_sellers,
            data,
            _make_meter,
            judge=partial(self._object_to_rates, purchase, rates),
            may_move=purchase.market is None,
            seller=purchase.seller,
            on_paid=partial(setattr, purchase, "paid"),
            cores=head.cores,
            rates=purchase.rates,
            payer=claim.payer,
            run=purchase.bought if claim.is_paid_as_it_runs else None,
            on_notice=purchase.on_notice,
        )
        is_queued = record.quote is not None and record.quote.queues
        with self._reserve_credits(claim, 0 if is_queued else allowance_ms, held_ms):
            return (await self._buyer.call(order)).pieces

    def _check_price(self, seller: bytes, rates: Rates, job: TrackedJob) -> None:
        agreed = self._node.services[AgreedPrices]
        price = price_time(rates.per_output, rates.per_input)
        if job.record.order.budget is None:
            agreed.check(seller, FUNCTIONS, price)
        agreed.note_purchase(seller, FUNCTIONS, price)

    def _object_to_rates(
        self, purchase: PackPurchase, rates: Rates, seller: bytes, quoted: Rates
    ) -> str:
        if not quoted.is_within(rates):
            return "it has raised its rates"
        if purchase.market:
            return ""
        return self._sellers.judge(purchase.native, seller, quoted)

    def _count_slots(
        self, market: CallMarket, record: CallExperience, needs: Needs
    ) -> tuple[int, int]:
        """The packs with these needs that run at once at one seller, and at all quoting sellers."""
        slots = max(1, self._sellers.count_slots(record, needs))
        others = (other for other in market.records.values() if other.rates and other is not record)
        return slots, slots + sum(self._sellers.count_slots(other, needs) for other in others)

    @contextmanager
    def _reserve_credits(
        self, claim: _CreditRequest, covered_ms: int, held_ms: int
    ) -> Iterator[None]:
        """Hold the price of `covered_ms` in the tab, and of `held_ms` in the budget and limit."""

        def add_demand(amount: int) -> None:
            before = self._prepayments.demands.pop(claim.seller, None)
            if held := amount + (before.held if before else 0):
                self._prepayments.demands[claim.seller] = PackDemand(
                    claim.slots, claim.all_slots, held
                )

        add_demand(claim.price(covered_ms))
        claim.payer.hold(claim.price(held_ms))
        try:
            yield
        finally:
            add_demand(-claim.price(covered_ms))
            claim.payer.release()
            self._released.unpark_all()

    async def _wait_for_allowance(self, claim: _CreditRequest) -> tuple[int, int]:
        """Wait until credits are free for a pack, behind its job's earlier packs for that seller.
        The caller must hold the credits before it awaits anything else."""
        key = claim.job.record.id, claim.seller
        if key not in self._queues and (times := self._fit_allowance(claim)):
            return times
        async with self._queues.setdefault(key, trio.StrictFIFOLock()):
            while not (times := self._fit_allowance(claim)):
                with trio.move_on_after(_WAIT_SECONDS):
                    await self._released.park()
            return times

    def _fit_allowance(self, claim: _CreditRequest) -> tuple[int, int] | None:
        """Choose the pack's allowance in milliseconds: the requested one, lowered to one slot's
        share of the job's budget, of the API token's limit and of the cover at the seller. Also
        returns the time to hold in the first two, which for a run may be longer.

        Returns None if the pack must wait, because other work holds those credits. Raises Problem.
        """
        job = claim.job
        asker = ASKER.get()
        if problem := claim.payer.find_stop_reason():
            raise problem
        price_min = claim.price(claim.least_ms)
        sharing_slots = min(claim.all_slots, _count_unfinished(job) or claim.all_slots)
        if (free := job.compute_free_micro()) is not None:
            # Wait while the job is opening tasks, because the credits for those tasks are not yet
            # included in `job.held`.
            if job.turn.locked() or (free < price_min and job.reserved_credits):
                return None
            if free < price_min:
                raise _explain_budget(job, price_min)
        if asker and (left := self._spending.find_remaining_micro(asker)) is not None:
            if left < price_min and job.open:  # its tasks may cost less than they hold
                return None
            if left < price_min:
                self._spending.raise_limit_reached(asker, price_min)
        funds = claim.payer.list_funds(sharing_slots)
        if not claim.is_paid_as_it_runs:
            allowance_ms = self._fit_cover(claim, funds)
            return (allowance_ms, allowance_ms) if allowance_ms else None
        if claim.is_command:
            funds = claim.payer.list_command_funds(sharing_slots)
        held_ms = fit_allowance(claim.rates, claim.size, claim.asked_ms, claim.least_ms, funds)
        if not held_ms:
            return None
        least_ms = min(claim.least_ms, ALLOWANCE_MS_MIN)
        initial_claim = replace(claim, asked_ms=min(held_ms, _COVERED_MS_MAX), least_ms=least_ms)
        allowance_ms = self._fit_cover(initial_claim, [])
        return (allowance_ms, held_ms) if allowance_ms else None

    def _fit_cover(self, claim: _CreditRequest, funds: list[Fund]) -> int | None:
        price_min = claim.price(claim.least_ms)
        # `Buyer.call` refuses a pack whose least price is above `credits_max`.
        cap = Fund(max(price_min, self._node.config.calls.credits_max * MICRO), 0, 1)
        funds = [*funds, cap, self._find_cover(claim, price_min)]
        return fit_allowance(claim.rates, claim.size, claim.asked_ms, claim.least_ms, funds)

    def _find_cover(self, claim: _CreditRequest, price_min: int) -> Fund:
        """The cover that the seller's tab has or can get. Raises Problem."""
        tab = self._buyer.suppliers.get(claim.seller).tab
        demand = self._prepayments.demands.get(claim.seller)
        current_cover = Fund(
            tab.unspent_micro + tab.credit, demand.held if demand else 0, claim.slots
        )
        asked_price = claim.price(claim.asked_ms)
        if current_cover.left >= max(claim.slots * asked_price, current_cover.held + asked_price):
            return current_cover
        if not describe_trading(self._node.main).works:
            if current_cover.left < price_min:
                detail = "the tab has too little cover left, and the committee cannot add any now"
                raise Problem("not-ordered", detail, remedy="see `econode status`", status=503)
            return current_cover
        cover_limit = (
            self._prepayments.compute_cover_limit(tab, PackDemand(claim.slots, claim.all_slots))
            * MICRO
        )
        # One pack is always admitted: `Buyer.call` funds it, or says why it cannot.
        return current_cover._replace(
            left=max(current_cover.left, cover_limit - cover_limit // _SLACK_PARTS, price_min)
        )


def _make_run(
    purchase: PackPurchase, claim: _CreditRequest, capability: bytes, held_ms: int
) -> BoughtRun:
    limit_ms = max(purchase.limit_ms, held_ms)
    asker = claim.payer.asker
    return BoughtRun(
        id=purchase.id,
        seller=purchase.seller,
        capability=capability,
        rates=claim.rates,
        input_bytes=claim.size,
        ceiling_ms=held_ms if claim.payer.list_funds() else min(limit_ms, UNPAID_RUN_MS_MAX),
        limit_ms=limit_ms,
        began_ms=read_clock_ms(),
        job=claim.job.record.id,
        grant=asker.grant.id if asker else None,
        is_kept=purchase.is_kept,
    )


def _count_unfinished(job: TrackedJob) -> int:
    """The calls that a job has left, by its program's last report; 0 if that does not say."""
    report = job.record.report
    return max(0, (report.total or 0) - (report.done or 0) - (report.failed or 0))


def _explain_budget(job: TrackedJob, needed: int) -> Problem:
    detail = (
        f"the job has paid {format_count(job.record.paid, 'credit')} of its budget"
        f" of {job.record.order.budget},"
        f" and its next call may cost {round_up(needed)}"
    )
    return Problem("limit-reached", detail, remedy="raise the budget", status=403)
