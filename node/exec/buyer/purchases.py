"""The buyer's node's part of `econode exec`: it buys runs, and passes on the other requests.

The command talks to its node over a WebSocket, the "line" (`functions/line.py`). A
message (pack) with a run's id is a purchase; any other is a request for the seller. The node itself
waits for the outcome of detached commands.

Invariants:
- An order is checked and recorded only while its run is unknown here. A purchase with a known id
  continues that run.
- A token's order always names the token's own cache, and a token can clear only that cache.
- A node that is stopping does not count a closed line as the user's cancellation.
- `_await_detached` never waits for a run that a line or another such task attends already.
"""

import signal
import time
from collections.abc import Awaitable, Callable
from contextlib import suppress
from functools import partial
from urllib.parse import parse_qs

import trio
from msgspec.structs import replace
from starlette.types import Receive, Scope, Send

from econode.exec.formats import messages
from econode.exec.formats.messages import (
    DEPOT_PREFIX,
    OFFSET_PAST_LOG_END,
    PRODUCT,
    Done,
    Fetched,
    Forget,
    Interrupt,
    Order,
    Outcome,
    Poll,
    Progress,
    Refusal,
)
from econode.exec.formats.queue_messages import Follow
from econode.exec.formats.states import RunState
from econode.exec.formats.steps import StartStep
from econode.formats.direct_packs import MS_MAX, PackHead, decode_input, encode_input
from econode.formats.pack_format import InvalidPack
from econode.schemas.commands import CommandLog, JobCover
from econode.schemas.jobs import REASON_CHARS_MAX, JobCommand
from econode.text.terminal import TerminalFilter
from identity.errors import InvalidBytes
from identity.keys import compute_peer_id, parse_peer_id
from node.calls.buyer import Buyer
from node.calls.exchanges import BoughtRun
from node.calls.market import UNREACHED, replace_unprintable
from node.exec.buyer.bids import Bids
from node.exec.buyer.depot import Depot
from node.exec.buyer.experience import Experience
from node.exec.buyer.sweeps import Sweeps
from node.exec.channel import Channel
from node.exec.queue.cover import RunCover
from node.exec.queue.store import RunStore
from node.functions.line import serve_packs
from node.functions.purchases import PackPurchase, PackPurchases
from node.grants.purse import ASKER
from node.machine.beat import await_beat
from node.place import NodeContext
from node.problem import Problem
from node.service_set import ServiceSet
from node.services.agreed_prices import COMMANDS, AgreedPrices, price_time
from node.services.avoided import AVOIDED
from node.tasks.jobs.service import Jobs
from node.tasks.jobs.store import TrackedJob
from protocols.calls.rates import Rates
from protocols.exec.urgency import raise_rate

_STAY_CONNECTED_SECONDS = 300.0
_LOG_TIMEOUT_SECONDS = 3.0
_NO_LIMIT_MS = 366 * 86_400_000
"""Stands for the longest time limit that the line can express, which is only 49 days."""
_NOTED_REQUEST_BYTES_MAX = 100
_PATH_REQUEST_BYTES_MAX = 8 << 10
_WITHHELD_BYTES_MAX = 1_000
_INTERRUPT_SECONDS = 120.0
"""A command that lives on for this long has survived Ctrl-C, as a debugger does."""


def has_owner_ended(job: TrackedJob, exit_code: int | None, now_s: float) -> bool:
    """Whether the owner's Ctrl-C explains why a command has not succeeded."""
    is_by_signal = exit_code == 128 + signal.SIGINT
    if job.interrupted_s is None:
        # With a terminal, Ctrl-C travels as a key, and only the exit code tells of it.
        return is_by_signal and job.record.has_terminal
    return is_by_signal or now_s - job.interrupted_s < _INTERRUPT_SECONDS


async def serve_line(services: ServiceSet, scope: Scope, receive: Receive, send: Send) -> None:
    """Serve one job's WebSocket until it closes. Raises Problem only before it is accepted."""
    query = parse_qs(scope["query_string"].decode(errors="replace"))
    job = services[Jobs].get_own(query.get("job", ["none"])[0])
    line = _LinePurchases(services[CommandPurchases])
    try:
        await serve_packs(line, job.record.order.run, PRODUCT, receive, send)
    finally:
        is_abandoned = line.is_attending and not job.record.report.closed
        if is_abandoned and not services[Buyer].runs.is_stopping:
            job.record.is_cancelled = True
            services[Jobs].save(job)


class _LinePurchases:
    """Notes whether a line belongs to the `exec` that attends the job, or only to a reader."""

    def __init__(self, purchases: CommandPurchases) -> None:
        self._purchases = purchases
        self.is_attending = False

    async def buy(self, purchase: PackPurchase) -> list[bytes]:
        if purchase.id and not purchase.is_kept:
            self.is_attending = True
        return await self._purchases.buy(purchase)

    def finish(self, purchase: PackPurchase, output_bytes: int | None) -> None:
        self._purchases.finish(purchase, output_bytes)


class CommandPurchases:
    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._jobs = node.services[Jobs]
        self._buyer = node.services[Buyer]
        self._purchases = node.services[PackPurchases]
        self._experience = node.services[Experience]
        self._depot = node.services[Depot]
        self.on_forgotten: list[Callable[[str, bytes], Awaitable[None]]] = []
        """Each gets a seller, and the path of a project that it has deleted on the owner's word."""
        self._asked_at: dict[bytes, float] = {}
        self._nursery: trio.Nursery | None = None

    async def run(self) -> None:
        async with trio.open_nursery() as nursery:
            self._nursery = nursery
            while True:
                for exchange in self._buyer.runs.list_exchanges():
                    run = exchange.run
                    is_detached = run and run.capability == PRODUCT and run.is_kept
                    if run and is_detached and not (exchange.wants_output or run.is_cancelled):
                        nursery.start_soon(self._await_detached, run)
                oldest = trio.current_time() - _STAY_CONNECTED_SECONDS
                self._asked_at = {key: at for key, at in self._asked_at.items() if at > oldest}
                self._node.dial("commands", self._asked_at)
                await await_beat(1.0)

    async def _await_detached(self, run: BoughtRun) -> None:
        # Both `run` and `finish` start this task. The later one returns here: nothing is awaited
        # between this test and `resume`, which marks the run as attended.
        if self._buyer.runs.find(run.id) is not run or self._buyer.runs.is_attended(run):
            return
        if (job := self._jobs.find(run.job)) and job.record.command:
            self._jobs.note_detached(job, True)
        receipt = None
        try:
            receipt = await self._buyer.resume(run, lambda _: None)
            outcome = _decode_outcome(receipt.pieces if receipt else [])
        except Problem as problem:
            outcome = Outcome(failure=problem.detail, is_lost=problem.type == "seller-failed")
        if receipt is None and outcome.is_lost and not run.is_cancelled:
            outcome = await self._ask_outcome(run) or outcome
        if (job := self._jobs.find(run.job)) is not None and not _has_moved(job, run.id, outcome):
            self._experience.note_outcome(job, run.seller, outcome, run.paid)
            self._record_outcome(job, run.seller, run.id, outcome)
        self._buyer.runs.finish(run, 0)  # only now, since this lets the seller release the run
        with suppress(OSError):  # the store's warning reports it
            await self._node.services[RunStore].flush()  # the seller soon forgets the outcome

    async def _ask_outcome(self, run: BoughtRun) -> Outcome | None:
        """A restored node may wait for a call that it had closed after the backup. The seller has
        then dropped the call, but still has the command."""
        request = messages.encode(Poll(run.id, OFFSET_PAST_LOG_END))
        with trio.move_on_after(_LOG_TIMEOUT_SECONDS), suppress(Problem, InvalidBytes):
            response = await self._node.services[Channel].ask(run.seller, run.job, request)
            progress: Progress = messages.decode(response, Progress)
            return progress.outcome
        return None

    async def buy(self, purchase: PackPurchase) -> list[bytes]:
        job = self._jobs.get_run(purchase.run)
        asker = ASKER.get()
        cache = asker.grant.id + 1 if asker else 0
        if not purchase.id:
            if purchase.data.startswith(DEPOT_PREFIX):
                return [await self._depot.take_deposit(purchase.data.removeprefix(DEPOT_PREFIX))]
            if asker is not None:
                purchase.data = _confine_request(purchase.data, cache)
            return [await self.forward_request(purchase.seller, job, purchase.data)]
        if asker is not None and purchase.data:  # the owner's next run may load cached code
            head, order = _decode_order(purchase.data)
            order = replace(order, cache=cache)
            purchase.data = encode_input(head, [messages.encode(order)])
        if purchase.limit_ms == MS_MAX:
            purchase.limit_ms = _NO_LIMIT_MS
        purchase.market = self._node.services[Bids].get_market()
        try:
            if self._buyer.runs.find(purchase.id) is None:
                await self._check_and_record_order(purchase, job)
            pieces = await self._purchases.buy(purchase)
        except Problem as problem:
            if problem.type != "cancelled" and not job.is_moving:  # else `Mover` decides
                failed = Outcome(failure=problem.detail)
                self._record_outcome(job, purchase.seller, purchase.id, failed)
            raise
        except trio.Cancelled:
            if not (purchase.is_kept or self._buyer.runs.is_stopping):
                report = job.record.report
                if not report.closed:  # else `exec` has reported a failure
                    job.interrupted_s = time.monotonic()
                failure = report.reason or "it was interrupted"
                self._record_outcome(job, purchase.seller, purchase.id, Outcome(failure=failure))
            raise
        outcome = _decode_outcome(pieces)
        self._experience.note_outcome(job, purchase.seller, outcome, purchase.read_bill()[0])
        if not _has_moved(job, purchase.id, outcome):
            self._record_outcome(job, purchase.seller, purchase.id, outcome)
        return pieces

    def give_up(self, job: TrackedJob, problem: Problem) -> None:
        """End a single command that has left its seller's queue, and cannot be bought again."""
        self._record_outcome(job, b"", b"", Outcome(failure=problem.detail))

    def finish(self, purchase: PackPurchase, output_bytes: int | None) -> None:
        self._purchases.finish(purchase, output_bytes)
        run = purchase.bought
        has_left = output_bytes is None and not self._buyer.runs.is_stopping
        if has_left and run and run.is_kept and not run.is_cancelled and self._nursery:
            # If a limit stopped the run before the next tick, nobody would record its end.
            with suppress(RuntimeError):  # this service is being restarted
                self._nursery.start_soon(self._await_detached, run)

    async def _check_and_record_order(self, purchase: PackPurchase, job: TrackedJob) -> None:
        head, order = _decode_order(purchase.data)
        if order.job != job.record.id:
            raise Problem("invalid-request", "the order names another job")
        bids = self._node.services[Bids]
        records = bids.get_market().records
        if purchase.seller not in records or bids.find_obstacle(records[purchase.seller]):
            fresh_bids = (await bids.collect(purchase.seller)).bids
            obstacle = fresh_bids[0].obstacle if fresh_bids else UNREACHED
            if obstacle:
                raise Problem("seller-failed", obstacle, status=502)
        posted = records[purchase.seller].rates
        price = price_time(posted.per_output if order.rate is None and posted else order.rate or 0)
        agreed = self._node.services[AgreedPrices]
        if job.record.order.budget is None:
            agreed.check(purchase.seller, COMMANDS, price)
        if order.rate is not None:
            if order.rate > bids.compute_rate_max():
                raise Problem("too-dear", "the order's rate is far above the usual", status=403)
            purchase.rates = Rates(0, 0, raise_rate(order.rate, order.bid))
        agreed.note_purchase(purchase.seller, COMMANDS, price)
        # Bids are on cores, and say nothing about the wait for another job.
        if order.is_whole_job and not (order.gpus != 0 or head.memory_bytes or order.follows):
            cores = 1 if order.borrows else head.cores
            self._experience.expect_start(job, records[purchase.seller], cores)
        if order.is_whole_job:
            folder = order.path.decode(errors="replace")
            peer = compute_peer_id(purchase.seller)
            job.record.command = JobCommand(peer, purchase.id.hex(), folder)
            job.record.is_detached = purchase.is_kept
            job.record.has_terminal = order.has_terminal
            job.run_state = RunState.RECEIVING
            self._jobs.save(job)

    def _record_outcome(
        self, job: TrackedJob, seller: bytes, sale: bytes, outcome: Outcome
    ) -> None:
        record = job.record
        if outcome.exit_code is not None:
            calls = outcome.tally.done + outcome.tally.failed if outcome.tally else 1
            calls = min(calls, record.total or 1)
            self._jobs.note_direct(job, compute_peer_id(seller), calls)
        if record.command is None:
            self._node.services[Sweeps].note_outcome(record.id, sale, outcome)
            return
        is_done = outcome.exit_code == 0
        if not is_done and has_owner_ended(job, outcome.exit_code, time.monotonic()):
            record.is_cancelled = True
        has_failed = not (is_done or record.is_cancelled)
        reason = replace_unprintable(outcome.failure) or f"the exit code is {outcome.exit_code}"
        record.command = replace(record.command, exit_code=outcome.exit_code)
        record.usage = messages.encode(outcome.usage) if outcome.usage else b""
        record.report = replace(
            record.report,
            done=int(is_done),
            failed=int(has_failed),
            closed=True,
            reason=reason[:REASON_CHARS_MAX] if has_failed else "",
        )
        job.runs = 0
        self._jobs.save(job)

    def _note_request(self, job: TrackedJob, request: bytes) -> None:
        if job.record.command and len(request) <= _NOTED_REQUEST_BYTES_MAX:
            with suppress(InvalidBytes):  # it is another request
                if isinstance(messages.decode(request, Fetched | Interrupt), Interrupt):
                    job.interrupted_s = time.monotonic()
                else:
                    job.record.is_fetched = True
                    self._jobs.save(job)

    async def cover(self, prefix: str) -> JobCover:
        """Fund the tabs at a detached job's sellers. Raises Problem."""
        job = self._jobs.get_own(prefix)
        runs = self._buyer.suppliers.runs.records.values()
        sellers = {run.seller for run in runs if run.job == job.record.id}
        await self._buyer.runs.raise_ceilings()
        times = [await self._node.services[RunCover].arrange(seller) for seller in sellers]
        await self._jobs.flush()  # the machine may be switched off next
        return JobCover(min((ms for ms in times if ms is not None), default=None))

    async def forward_request(self, seller: bytes, job: TrackedJob, request: bytes) -> bytes:
        """Answer a client's request from the depot, or else by its seller. Raises Problem."""
        if (response := await self._depot.answer(job.record.id, request)) is None:
            job.client_requests += 1
            try:
                response = await self.ask_seller(seller, job, request)
            finally:
                job.client_requests -= 1
                job.answered_s = trio.current_time()
        if len(request) <= _PATH_REQUEST_BYTES_MAX:
            with suppress(InvalidBytes):  # it is another request, or was refused
                await self._note_response(seller, job, request, response)
        return response

    async def _note_response(
        self, seller: bytes, job: TrackedJob, request: bytes, data: bytes
    ) -> None:
        """Note what the depot need no longer keep. Raises InvalidBytes."""
        asked: Poll | Forget = messages.decode(request, Poll | Forget)
        record = job.record
        if isinstance(asked, Forget):
            if not asked.is_cache_only and messages.decode(data, Done).is_taken:
                for listener in self.on_forgotten:
                    await listener(compute_peer_id(seller), asked.path)
        elif record.command and not record.is_output_read:
            is_attended = not (record.is_detached or record.report.closed)  # its fetch follows
            is_reading = asked.offset not in (None, OFFSET_PAST_LOG_END) and not is_attended
            outcome = messages.decode(data, Progress).outcome if is_reading else None
            if outcome is not None and not outcome.is_withdrawal:
                self._jobs.note_output_read(job)

    async def ask_seller(self, seller: bytes, job: TrackedJob, request: bytes) -> bytes:
        if seller in self._node.avoided and _carries_files(request):
            return messages.encode(Refusal(f"it gets no further files, since {AVOIDED}"))
        self._note_request(job, request)
        self._asked_at[seller] = trio.current_time()
        self._node.dial("commands", self._asked_at)
        ask = partial(self._node.services[Channel].ask, seller, job.record.id, request)
        if not self._is_release_of_collected(job, request):
            response = await ask()
            if _is_withheld(response):
                # A seller that stopped may have missed the last payment. A session repeats it.
                self._buyer.suppliers.begin(self._buyer.suppliers.get(seller))
            return response
        with trio.move_on_after(_LOG_TIMEOUT_SECONDS), suppress(Problem):
            return await ask()
        return messages.encode(Done())  # its seller is off, and deletes the run in two weeks

    def _is_release_of_collected(self, job: TrackedJob, request: bytes) -> bool:
        runs = self._depot.collected.get(job.record.id)
        if runs and len(request) <= _NOTED_REQUEST_BYTES_MAX:
            with suppress(InvalidBytes):  # it is another request
                return messages.decode(request, Fetched).run in runs
        return False

    async def read_log(self, prefix: str, index: int | None = None) -> CommandLog:
        """Fetch the output of a job's command, or of its input with this `index`, from the depot or
        its seller. Raises Problem."""
        job = self._jobs.get_own(prefix)
        if index is not None:
            seller, run = self._node.services[Sweeps].find_run(prefix, index)
        elif command := job.record.command:
            seller, run = parse_peer_id(command.seller), bytes.fromhex(command.run)
        else:
            raise Problem("not-found", "only a single command has a log", status=404)
        request = messages.encode(Poll(run, None))
        try:
            with trio.fail_after(_LOG_TIMEOUT_SECONDS):
                response = await self.forward_request(seller, job, request)
            progress: Progress = messages.decode(response, Progress)
        except trio.TooSlowError, InvalidBytes:
            raise Problem("seller-failed", "it has sent no log", status=502) from None
        if not progress.is_known:
            raise Problem("not-found", "it does not have this command", status=404)
        output = b"".join(data for _, data in messages.split_log(progress.log))
        return CommandLog(
            TerminalFilter(is_plain=True).feed(output), replace_unprintable(progress.phase)
        )


def _has_moved(job: TrackedJob, run: bytes, outcome: Outcome) -> bool:
    """Whether a single command has left this run for another seller, so that its job stays open."""
    command = job.record.command
    return command is not None and (outcome.is_withdrawal or command.run != run.hex())


def _carries_files(data: bytes) -> bool:
    """Whether a request begins or continues an upload."""
    with suppress(InvalidBytes):  # the seller refuses it
        request = messages.decode(data, messages.Request)
        is_edit = isinstance(request, StartStep) and bool(request.edits)
        return is_edit or isinstance(request, messages.Offer | messages.Expect | messages.Chunks)
    return False


def _confine_request(data: bytes, cache: int) -> bytes:
    """Keep a token away from what is not its own. A seller knows only the account."""
    try:
        request = messages.decode(data, messages.Request)
    except InvalidBytes as error:
        raise Problem("invalid-request", str(error)) from None
    if isinstance(request, Follow):  # it names other jobs, whose owner only `Chains` checks
        raise Problem("not-own-work", "only the node can pass on a job's files", status=403)
    if not isinstance(request, Forget):
        return data
    if not request.is_cache_only:
        raise Problem("not-own-work", "only the node's owner can forget a project", status=403)
    return messages.encode(replace(request, cache=cache))


def _decode_order(data: bytes) -> tuple[PackHead, Order]:
    try:
        head, (item,) = decode_input(data)
        return head, messages.decode(item, Order)
    except (InvalidPack, InvalidBytes, ValueError) as error:
        raise Problem("invalid-request", f"the order cannot be read: {error}") from None


def _is_withheld(response: bytes) -> bool:
    if len(response) <= _WITHHELD_BYTES_MAX:
        with suppress(InvalidBytes):  # it is another response
            return bool(messages.decode(response, Progress).is_withheld)
    return False


def _decode_outcome(pieces: list[bytes]) -> Outcome:
    try:
        outcome: Outcome = messages.decode(b"".join(pieces), Outcome)
    except InvalidBytes:
        return Outcome(
            failure="the seller has lost the command, probably by a restart", is_lost=True
        )
    return outcome
