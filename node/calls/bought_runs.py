"""Looks after a buyer's calls while they run: resumes them, raises their ceilings, and gives them
up if another seller would be sooner.

A run is a call that is paid by time as it goes. It is unattended while no program waits for it:
after a restart of this node, or if its program has asked to keep it and has ended.
Such a run is still paid for, and its result stays at the seller.
"""

from collections import Counter, defaultdict
from collections.abc import Callable

import trio

from econode.exec.formats.messages import PRODUCT
from econode.formats.direct_packs import PackHead, encode_input
from identity.keys import compute_peer_id
from node.calls.bought_ceilings import BoughtCeilings
from node.calls.debts import Debts
from node.calls.exchanges import BoughtCeiling, BoughtRun, CallExchange, Supplier, Unpaid
from node.calls.kept_results import RETENTION_MS, STORED_RETENTION_MS
from node.calls.payer import RunPayer
from node.calls.prepayments import Prepayments
from node.calls.spending import Spending
from node.calls.suppliers import Suppliers
from node.calls.wire import CallWire
from node.grants.book import GrantBook
from node.grants.purse import Asker
from node.grants.words import advise_higher_limit
from node.machine.beat import await_beat
from node.machine.clock import read_clock_ms, read_elapsed_ms
from node.place import NodeContext
from node.problem import Problem
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from protocols.calls.allowance import plan_ceiling_raise_ms
from protocols.calls.rates import MICRO
from protocols.calls.timed import TimeMeter

UNPAID_RUN_MS_MAX = 3 * 86_400_000
"""Without a budget, a run may go on for this long after its last payment: a long weekend."""
UNPAID_COMMAND_MS_MAX = 8 * 86_400_000
"""The run time of a detached command after its last payment: a tab's term and grace period."""
REATTACH_TIMEOUT_SECONDS = 60.0
"""How long a run waits for its program after this node's restart."""
STREAM_WAIT_SECONDS = 150.0
"""How long a call that is not paid by time waits for its unreachable seller."""
MOVE_SECONDS_MIN = 3.0
"""A stalled run moves to an idle seller after as long as it has run, and at least this long."""
_TICK_SECONDS = 0.5
_NOTICE_SECONDS = 5.0
_YOUNG_SECONDS = 2.0
"""Younger runs get no larger share of a budget, which short calls would then lack."""
_COVER_AHEAD_MS = 60_000
_COVER_AHEAD_MAX = 500 * MICRO
_RELEASED_MAX = 512
_RELEASED_BYTES_MAX = 32 << 20
_STALL_MESSAGES = {
    None: "cannot be reached; its calls go on there, and their results come when it is back",
    "pause": "has frozen its calls, as while its owner needs the machine or a command lacks a file;"
    " that time is free, and a command's log names the cause",
    "credit": "has frozen its calls until this account can pay for more; see `econode status`",
    "ceiling": "has frozen a call that has used its share of the budget",
}


class BoughtRuns:
    """Supervises this node's calls. A `Supplier` holds those to one seller, each as a
    `CallExchange`."""

    def __init__(self, node: NodeContext, suppliers: Suppliers, prepayments: Prepayments) -> None:
        self._node = node
        self._suppliers = suppliers
        self._prepayments = prepayments
        self._ceilings = BoughtCeilings(node, suppliers, prepayments)
        self._wire = node.services[CallWire]
        self._received: list[BoughtRun] = []
        self._received_bytes = 0
        self._busy_jobs: set[TrackedJob] = set()
        self.is_stopping = False

    def load(self) -> None:
        self._suppliers.runs.load()
        for run in list(self._suppliers.runs.records.values()):
            self._make_unattended(run)

    async def run(self) -> None:
        while True:
            await await_beat(_TICK_SECONDS if self._suppliers.all else 4 * _TICK_SECONDS)
            self.release_received()
            self._supervise()
            await self._suppliers.runs.sync()

    def make_payer(self, asker: Asker | None, job: TrackedJob | None, seller: bytes) -> RunPayer:
        services = self._node.services
        return RunPayer(services[Spending], services[Jobs], asker, job, compute_peer_id(seller))

    def make_ceiling(
        self, asker: Asker | None, seller: bytes, reserved: int, budget: int
    ) -> BoughtCeiling:
        """The first ceiling of an answer, which is `reserved` from its token already."""
        payer = self.make_payer(asker, None, seller)
        payer.reserved_micro = reserved
        return BoughtCeiling(payer, reserved, budget)

    def list_exchanges(self) -> list[CallExchange]:
        return [
            exchange
            for supplier in self._suppliers.all.values()
            for exchange in supplier.exchanges.values()
        ]

    def count_payable_ms(self, run: BoughtRun) -> int:
        """The most time that a run can still be billed for, by its limit, budget and token."""
        job = self._node.services[Jobs].find(run.job)
        is_limited = job is not None and job.record.order.budget is not None
        if run.grant is not None:
            exchange = self._find_exchange(run)
            is_limited = bool(exchange and exchange.payer and exchange.payer.list_funds())
        return max(0, (run.ceiling_ms if is_limited else run.limit_ms) - run.paid_ms)

    async def raise_ceilings(self) -> None:
        """Do the work of the next tick now, and store the runs."""
        self._supervise()
        await self._suppliers.runs.sync()

    # --- programs come and go -----------------------------------------------------------------

    def find(self, id_: bytes) -> BoughtRun | None:
        return self._suppliers.runs.records.get(id_)

    def _find_exchange(self, run: BoughtRun) -> CallExchange | None:
        exchanges = self._suppliers.get(run.seller).exchanges.values()
        return next((exchange for exchange in exchanges if exchange.run is run), None)

    def is_attended(self, run: BoughtRun) -> bool:
        exchange = self._find_exchange(run)
        return exchange is not None and exchange.wants_output

    def reattach(self, run: BoughtRun, on_notice: Callable[[str], None]) -> CallExchange:
        """Ask for the output of a run that is not attended."""
        exchange = self._find_exchange(run) or self._make_unattended(run)
        exchange.wants_output = True
        exchange.on_notice = on_notice
        self._suppliers.follow(self._suppliers.get(run.seller), exchange)
        return exchange

    def abandon(self, exchange: CallExchange) -> None:
        """Cancel the call of a caller that leaves, unless its run is to go on unattended."""
        run = exchange.run
        if exchange.end is not None:
            return
        if run is not None and not run.is_cancelled and (run.is_kept or self.is_stopping):
            self._make_unattended(run)
        else:
            self._suppliers.cancel(self._suppliers.get(exchange.seller), exchange)

    def cancel(self, id_: bytes) -> None:
        """Cancel a run, whether or not a program attends it."""
        if (run := self.find(id_)) and (exchange := self._find_exchange(run)):
            exchange.problem = Problem("cancelled", "the run was cancelled", status=409)
            exchange.news.set()
            self._suppliers.cancel(self._suppliers.get(run.seller), exchange)

    def finish(self, run: BoughtRun, output_bytes: int | None) -> None:
        """Note that a result of this size has reached its program; None if it could not."""
        if run.id not in self._suppliers.get(run.seller).delivered:
            return
        if output_bytes is None and (run.is_kept or self.is_stopping):
            self._make_unattended(run)
            return
        self._received.append(run)
        self._received_bytes += output_bytes or 0
        if len(self._received) >= _RELEASED_MAX or self._received_bytes > _RELEASED_BYTES_MAX:
            self.release_received()

    def release_received(self) -> None:
        by_supplier = defaultdict[Supplier, list[bytes]](list)
        for run in self._received:
            supplier = self._suppliers.get(run.seller)
            if run.id in supplier.delivered:
                by_supplier[supplier].append(run.id)
        self._received.clear()
        self._received_bytes = 0
        for supplier, ids in by_supplier.items():
            self._suppliers.release(supplier, ids)

    def _make_unattended(self, run: BoughtRun) -> CallExchange:
        """Make a run unattended. That takes a new session, since output may be on its way."""
        supplier = self._suppliers.get(run.seller)
        self._suppliers.interrupt(supplier, "a program has left", "well")
        supplier.delivered.pop(run.id, None)
        if (former := self._find_exchange(run)) is not None:
            self._suppliers.remove(
                supplier, former, Unpaid("its program has left", may_repeat=True)
            )
            if former.payer is not None:
                former.payer.release()
        payer = self._restore_payer(run)
        meter = TimeMeter(encode_input(PackHead(0, 0, 0), []), read_elapsed_ms)
        meter.inputs_max = run.input_bytes
        meter.outputs_max = run.ceiling_ms
        exchange = CallExchange(
            run.id,
            run.seller,
            run.capability,
            meter,
            run.rates,
            on_end=lambda _: payer.release(),
            run=run,
            payer=payer,
            wants_output=False,
            is_sent=True,
            cancelled_at=trio.current_time() if run.is_cancelled else None,
        )
        self._suppliers.add(supplier, exchange, 0)
        return exchange

    def _restore_payer(self, run: BoughtRun) -> RunPayer:
        asker = None
        if run.grant is not None:
            book = self._node.services[GrantBook]
            try:
                asker = Asker(book, book.get(run.grant))
            except Problem:
                run.is_cancelled = True
        payer = self.make_payer(asker, self._node.services[Jobs].find(run.job), run.seller)
        if payer.list_funds() and not run.is_cancelled:
            payer.hold(run.rates.compute_price(run.input_bytes, run.ceiling_ms) - run.paid)
        return payer

    # --- each tick ----------------------------------------------------------------------------

    def _supervise(self) -> None:
        for seller in [
            seller for seller, supplier in self._suppliers.all.items() if supplier.exchanges
        ]:
            supplier = self._suppliers.get(seller)
            if self._wire.can_reach(seller):
                self._suppliers.begin(supplier)
            for exchange in list(supplier.exchanges.values()):
                if exchange.end is None:
                    self._handle_stall(supplier, exchange)
                    self._ceilings.raise_if_wanted(supplier, exchange)
            self._keep_covered(supplier)
        live = [call for call in self.list_exchanges() if call.run and call.cancelled_at is None]
        running = [call for call in live if call.run and not call.run.has_ended]
        runs_by_job = Counter(call.payer.job for call in running if call.payer)
        spenders = [call.payer for call in running if call.payer and call.frozen != "ceiling"]
        for exchange in live:
            if (run := exchange.run) and (payer := exchange.payer) and exchange.end is None:
                self._raise_ceiling(exchange, run, payer, runs_by_job[payer.job])
                self._cancel_if_due(exchange, run, payer, spenders)
        self._update_jobs(running)

    def _update_jobs(self, running: list[CallExchange]) -> None:
        runs_by_job: defaultdict[TrackedJob, list[CallExchange]] = defaultdict(list)
        for exchange in running:
            if exchange.payer and exchange.payer.job:
                runs_by_job[exchange.payer.job].append(exchange)
        busy_jobs = set(runs_by_job)
        for job in self._busy_jobs | busy_jobs:
            runs = runs_by_job[job]
            job.runs = len(runs)
            is_stalled = runs and all(run.stalled_s >= _NOTICE_SECONDS for run in runs)
            job.stall_reason = self._describe_stall(runs[0]) if is_stalled else ""
        self._busy_jobs = busy_jobs

    def _describe_stall(self, exchange: CallExchange) -> str:
        cause = exchange.frozen if self._suppliers.get(exchange.seller).is_ready else None
        return f"worker {compute_peer_id(exchange.seller)} {_STALL_MESSAGES[cause]}"

    def _handle_stall(self, supplier: Supplier, exchange: CallExchange) -> None:
        if supplier.is_ready and exchange.frozen is None:
            exchange.stalled_s = exchange.movable_s = 0.0
            return
        # Count ticks, because the time in which this machine slept says nothing of the seller.
        exchange.stalled_s += _TICK_SECONDS
        cause = exchange.frozen if supplier.is_ready else None
        if exchange.stalled_s == _NOTICE_SECONDS:
            exchange.on_notice(self._describe_stall(exchange))
        if exchange.cancelled_at is not None and exchange.payer and not supplier.is_ready:
            exchange.payer.release()  # the seller may never return
        is_movable = cause != "ceiling" and exchange.cancelled_at is None and exchange.may_move()
        if is_movable:
            exchange.movable_s += _TICK_SECONDS
        move_after_s = 0.0
        give_up_after_s = STREAM_WAIT_SECONDS
        if (run := exchange.run) is not None:
            # An unreachable seller may have worked for all the time that this node was away.
            unseen_s = (read_clock_ms() - run.began_ms) / 1_000 - exchange.movable_s
            move_after_s = max(MOVE_SECONDS_MIN, run.paid_ms / 1_000 if cause else unseen_s)
            retention_ms = STORED_RETENTION_MS if run.capability == PRODUCT else RETENTION_MS
            give_up_after_s = retention_ms / 1_000
        should_move = is_movable and exchange.movable_s >= move_after_s
        if should_move or exchange.stalled_s > give_up_after_s:
            reason = "it has frozen the call" if cause else "the connection was lost"
            if supplier.is_ready:
                exchange.problem = Problem("seller-failed", reason, status=502)
                self._suppliers.cancel(supplier, exchange)
                exchange.news.set()
            else:
                self._suppliers.end(supplier, exchange, Unpaid(reason, is_outage=True))

    def _keep_covered(self, supplier: Supplier) -> None:
        """Fund the tab ahead of the next charges, so that they need not go on account."""
        long_running = (
            exchange
            for exchange in supplier.exchanges.values()
            if exchange.run and (exchange.paid or exchange.stalled_s)
        )
        cover_needed = min(
            _COVER_AHEAD_MS * sum(exchange.rates.per_output for exchange in long_running),
            _COVER_AHEAD_MAX,
        )
        nursery = self._suppliers.nursery
        can_fund = self._wire.can_reach(supplier.seller) and (
            supplier.is_ready or not supplier.tab.cover
        )
        if (
            cover_needed
            and can_fund
            and nursery
            and not self._node.services[Debts].is_committee_unreachable
        ):
            self._prepayments.cover(supplier.tab, cover_needed, nursery)

    def _raise_ceiling(
        self, exchange: CallExchange, run: BoughtRun, payer: RunPayer, runs: int
    ) -> None:
        wanted_ms = min(run.limit_ms, run.paid_ms + _find_unpaid_ms_max(run)) - run.ceiling_ms
        is_young = trio.current_time() < exchange.began_at + _YOUNG_SECONDS
        if (
            wanted_ms <= 0
            or run.has_ended
            or (is_young and not (exchange.frozen or _is_detached(run)))
        ):
            return
        rate = run.rates.per_output
        if rate and (funds := payer.list_funds(runs)):
            if payer.job is not None and payer.job.turn.locked():  # tasks are being opened
                return
            if run.capability == PRODUCT:
                funds = payer.list_command_funds(runs, run.is_kept)
            ahead_ms = run.ceiling_ms - run.paid_ms
            wanted_ms = min(wanted_ms, plan_ceiling_raise_ms(rate, ahead_ms, funds))
            wanted_ms = payer.hold(wanted_ms * rate) // rate
        elif wanted_ms < UNPAID_RUN_MS_MAX // 100 and run.ceiling_ms + wanted_ms < run.limit_ms:
            return  # a raise of less than 1 % is not worth a message
        if wanted_ms:
            run.ceiling_ms = exchange.meter.outputs_max = run.ceiling_ms + wanted_ms
            self._suppliers.runs.put(run)
            self._suppliers.follow(self._suppliers.get(run.seller), exchange)

    def _cancel_if_due(
        self, exchange: CallExchange, run: BoughtRun, payer: RunPayer, spenders: list[RunPayer]
    ) -> None:
        problem = payer.find_stop_reason()
        is_spent = exchange.frozen == "ceiling" and run.paid_ms >= run.ceiling_ms
        is_overdrawn = any(fund.left < 0 for fund in payer.list_funds())  # a budget was lowered
        if problem is None and (is_overdrawn or (is_spent and not payer.may_get_more(spenders))):
            detail = "the budget or the token's limit was used up"
            if run.capability != PRODUCT:  # a command that uses fewer cores is billed for less time
                detail += f" after {run.paid_ms // 1_000} s"
            remedy = "raise the budget"
            if payer.asker is not None:
                remedy += f", or {advise_higher_limit(payer.asker.grant)}"
            problem = Problem("limit-reached", detail, remedy=remedy, status=403)
        is_awaited = exchange.wants_output or run.is_kept
        is_orphaned = (
            not is_awaited and trio.current_time() >= exchange.began_at + REATTACH_TIMEOUT_SECONDS
        )
        if problem or is_orphaned:
            exchange.problem = problem
            exchange.news.set()
            self._suppliers.cancel(self._suppliers.get(run.seller), exchange)


def _is_detached(run: BoughtRun) -> bool:
    return run.is_kept and run.capability == PRODUCT


def _find_unpaid_ms_max(run: BoughtRun) -> int:
    return UNPAID_COMMAND_MS_MAX if _is_detached(run) else UNPAID_RUN_MS_MAX
