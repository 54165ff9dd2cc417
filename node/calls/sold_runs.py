"""Carries out a seller's runs, and sends their output to whichever session follows them.

A run goes on while its buyer is unreachable.
"""

import math
from collections.abc import Awaitable, Callable
from functools import partial

import trio
from msgspec import UNSET

from econode.exec.formats.states import RunState
from identity.errors import InvalidBytes
from node.calls.billing import Billing
from node.calls.kept_results import ResultStore
from node.calls.products import CallFailed, CallWork
from node.calls.sales import RunCursor, SoldRun
from node.calls.wire import CallWire, is_interactive, split
from node.machine.clock import read_clock_ms
from node.place import NodeContext
from protocols.calls import messages
from protocols.calls.messages import DETAIL_CHARS_MAX, PIECE_BYTES_MAX
from protocols.calls.metering import ByteMeter
from protocols.calls.rates import compute_max_price

COVER_TIMEOUT_SECONDS = 8.0
"""The longest time that a call waits for this node's log to show a prepayment that the buyer has
already seen."""
_COVER_PAUSE_SECONDS = 0.02
Perform = Callable[[CallWork], Awaitable[None]]


class SoldRuns:
    """Starts and ends a seller's runs."""

    def __init__(self, node: NodeContext, billing: Billing) -> None:
        self._wire = node.services[CallWire]
        self._billing = billing
        self.stored_results = ResultStore(node)
        self._nursery: trio.Nursery | None = None
        self._unfinished_stored: dict[SoldRun, Callable[[], Awaitable[None]]] = {}

    def begin_in(self, nursery: trio.Nursery) -> None:
        """Run calls in this nursery from now on, and continue the stored ones."""
        self._nursery = nursery
        for execute in self._unfinished_stored.values():
            nursery.start_soon(execute)

    def start(self, run: SoldRun, perform: Perform, data: bytes, meter: ByteMeter) -> None:
        price_max = compute_max_price(run.rates, meter)
        work = run.work = CallWork(run.customer.buyer, data, meter, partial(self._emit, run, meter))
        run.change_state(RunState.QUEUED)
        run.is_timed = meter.is_timed
        if not run.is_timed:
            run.limit_ms = 0
        if run.is_paid_as_it_runs:
            run.ceiling_ms = max(run.ceiling_ms, meter.outputs_max)
            run.limit_ms = max(run.limit_ms, meter.outputs_max)
            work.limit_ms = meter.outputs_max = run.limit_ms
            work.run = run.id
        if meter.has_limits:
            work.announce = partial(self._announce, run)
        if run.ceiling is not None:
            price_max = run.ceiling.amount
            work.ceiling = run.ceiling
            run.ceiling.on_request = partial(self.send_pending, run)
            run.ceiling.reserve = partial(self._billing.try_extend_reservation, run)
        execute = partial(self._execute, run, work, perform, price_max)
        if run.is_stored:  # its product moves the input to disk
            run.customer.input_bytes -= run.input_bytes
            run.input_bytes = 0
            self._unfinished_stored[run] = execute
        if self._nursery is not None:
            self._nursery.start_soon(execute)

    async def _execute(
        self, run: SoldRun, work: CallWork, perform: Perform, price_max: int
    ) -> None:
        if run.is_stored and not run.scope.cancel_called:  # a scope can be entered only once
            run.scope = trio.CancelScope()
        with run.scope:
            try:
                if not run.is_stored:
                    await self._wait_for_cover(run, price_max)
                if run.state is RunState.QUEUED:
                    run.change_state(RunState.RUNNING)
                await perform(work)
                if run.ceiling is not None:  # servers count the input only at the end
                    await run.ceiling.wait_until_allowed(run.compute_price() - work.discount)
            except CallFailed as error:
                run.failed = run.failed or error
        if run.scope.cancel_called and not work.has_begun:
            run.failed = run.failed or CallFailed("cancelled", "")
        run.units = work.count_units()
        if run.is_stored and work.turn is not None:
            run.ran_ms = max(0, math.ceil(1_000 * work.turn.used_s))
        run.files = work.files
        run.discount = work.discount
        run.report = work.report
        if run.ceiling is not None and (excess := run.compute_price() - run.ceiling.amount) > 0:
            run.discount += excess
            run.ceiling.on_excess(excess)
        self._end(run)
        await self._send_output(run)

    async def _wait_for_cover(self, run: SoldRun, price_max: int) -> None:
        deadline = trio.current_time() + COVER_TIMEOUT_SECONDS
        await trio.lowlevel.checkpoint_if_cancelled()
        while not self._billing.try_reserve(run, price_max):
            if trio.current_time() > deadline:
                raise CallFailed("failed", "its log shows too little prepayment for this call")
            await trio.sleep(_COVER_PAUSE_SECONDS)

    def _end(self, run: SoldRun) -> None:
        self._unfinished_stored.pop(run, None)
        if run.ended_ms is None:
            run.change_state(RunState.ENDED)
            run.ended_ms = read_clock_ms()
            run.customer.input_bytes -= run.input_bytes
            run.pieces.clear()
            run.work = run.frozen = None

    def fail(self, run: SoldRun, failure: CallFailed) -> None:
        """End a run without a further bill."""
        run.failed = failure
        run.scope.cancel()
        self._end(run)
        self._send_outcome(run)

    def cancel(self, run: SoldRun) -> None:
        run.is_cancelled = True
        run.scope.cancel()
        if run.has_input:
            self._send_outcome(run)
        else:
            self.fail(run, CallFailed("cancelled", ""))

    def drop(self, run: SoldRun) -> int:
        """Stop and forget a run. Returns the part of its price that was never paid."""
        unpaid = run.count_unpaid()
        if run.paid:
            self._billing.count(run, run.paid)
        run.scope.cancel()
        self._end(run)
        self.detach(run)
        run.customer.release(run)
        run.change_state(RunState.RELEASED)
        run.customer.runs.pop(run.id, None)
        self.stored_results.remove(run)
        return unpaid

    # --- output -----------------------------------------------------------------------------------

    def attach(self, run: SoldRun, follower: RunCursor) -> None:
        run.follower = follower
        follower.session.runs[follower.call] = run
        if run.is_announced:
            self._send_started(run)

    def detach(self, run: SoldRun) -> None:
        if run.follower is not None:
            del run.follower.session.runs[run.follower.call]
            run.follower = None
            run.detached_at = trio.current_time()

    def send_pending(self, run: SoldRun) -> None:
        """Send whatever the run's follower is due."""
        if run.is_paid_as_it_runs:
            self._billing.charge_if_due(run)
        if self._nursery and not run.is_sending:
            self._nursery.start_soon(self._send_output, run)

    async def _announce(self, run: SoldRun) -> None:
        run.is_announced = True
        self._send_started(run)

    def _send_started(self, run: SoldRun) -> None:
        if follower := run.follower:
            started = messages.Started(follower.session.number, follower.call)
            self._wire.send(run.customer.buyer, started)

    async def _emit(self, run: SoldRun, meter: ByteMeter, data: bytes) -> None:
        if not data:
            return
        # Only output that is billed by its size must be metered and sent piece by piece.
        pieces = [data] if run.is_timed else (piece for piece, _ in split(data))
        for piece in pieces:
            if run.scope.cancel_called:
                return
            try:
                meter.feed(piece)
            except InvalidBytes as error:
                run.failed = CallFailed("failed", f"its output cannot be passed on: {error}")
                run.scope.cancel()
                return
            run.output.append(piece)
            run.output_bytes += len(piece)
            if not run.is_timed:
                with trio.CancelScope(shield=True):
                    await self._send_output(run)

    def _count_unsent(self, run: SoldRun) -> int:
        follower = run.follower
        if follower is None or follower.offset is None or run.needs_no_output:
            return 0
        return max(0, run.output_bytes - follower.offset)

    async def _send_output(self, run: SoldRun) -> None:
        if run.is_sending:
            return
        run.is_sending = True
        try:
            while (unsent := self._count_unsent(run)) and not self._billing.withholds(run):
                run.output = run.output or await self.stored_results.read(run)
                size = min(unsent, PIECE_BYTES_MAX)
                is_urgent = is_interactive(run.output_bytes, run.is_timed)
                await self._wire.wait_until_sendable(
                    run.customer.buyer, size, run.scope, is_urgent=is_urgent
                )
                self._send_piece(run)
        except OSError, InvalidBytes:
            run.failed = CallFailed("failed", "its disk has lost the result")
        finally:
            run.is_sending = False
        self._billing.charge_answer(run)
        self._send_outcome(run)

    def _send_piece(self, run: SoldRun) -> None:
        follower = run.follower
        if follower is None or follower.offset is None or not self._count_unsent(run):
            return
        piece = run.output.read_piece(follower.offset)
        follower.offset += len(piece)
        output = messages.Output(follower.session.number, follower.call, piece)
        self._wire.send(run.customer.buyer, output)

    def _send_outcome(self, run: SoldRun) -> None:
        follower = run.follower
        if follower is None or follower.is_outcome_sent or run.ended_ms is None:
            return
        if not run.needs_no_output and (follower.offset is None or self._count_unsent(run)):
            return
        if run.is_stored and self._billing.withholds(run):
            return  # the last bill may go on account without a limit, so charges must come first
        follower.is_outcome_sent = True
        if (failure := run.failed) is None:
            self._billing.send_bill(run, follower)
            return
        run.customer.release(run)
        run.is_in_window = False
        ids = follower.session.number, follower.call
        detail = failure.detail[:DETAIL_CHARS_MAX]
        fail = messages.Fail(*ids, failure.failure, detail, failure.code, failure.report or UNSET)
        self._wire.send(run.customer.buyer, fail)
