"""The selling side of direct function calls: runs packs (batches of calls) in the sandboxes of the
capability `native`, and measures their run time for the bill.

A product is anything that the feature `calls` sells. A pack's allowance is the most run time that
its buyer pays for.

A pack runs in turns: stretches of time in which it has a worker process, before it gives way to
other buyers.
"""

import math
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import replace
from pathlib import Path

import trio
from msgspec import UNSET

from crdt.facts import OfferedCapability, TaskTerms
from crdt.facts.resources import Needs
from crdt.facts.tasks import FileRef
from econode.agents.calling import RunFailed, make_output_failure
from econode.formats.direct_packs import (
    ALLOWANCE_MS_MIN,
    DIRECT_BYTES_MAX,
    PackFailure,
    PackHead,
    decode_input,
)
from econode.formats.file_list import NamedFile
from econode.formats.pack_format import (
    LEFT_OUT,
    OUTPUT,
    REJECTED,
    InvalidPack,
    ItemResult,
    count_result_overhead,
    encode_result_parts,
)
from identity.errors import EconodeError
from node.agents.capabilities import SoldCapabilities
from node.agents.work.context import NO_FILE, RunContext
from node.agents.work.executor import ExecutorClosed, FailedRun
from node.agents.work.items import FAILURES_MAX, RunResult
from node.calls.products import CallFailed, CallWork, Product, TimedProducts
from node.calls.sold_upkeep import UNFOLLOWED_SECONDS_MAX
from node.functions.turns import WorkerTurns
from node.machine.clock import read_elapsed_ms
from node.machine.turn import OVERRUN, PackTurns
from node.native.promise import NAME as NATIVE
from node.place import NodeContext
from node.services.files import Files
from protocols.agents.price_list import make_rates
from protocols.calls.rates import RATE_MAX, Rates
from protocols.calls.timed import TimeMeter, compute_functions_id
from protocols.genesis import PPM

PACK_SECONDS_MAX, OUTPUT_BYTES_MAX = 1.0, 8 << 20
"""Once a pack has used this much run time, or made this much output, its remaining calls are
returned without being run. The buyer has underestimated them, and can spread them over more
sellers.
"""
_NEXT_TURN_TIMEOUT_SECONDS = 2.0
"""The longest time that a pack which already has results waits for its next turn."""
_REASON_BYTES_MAX = 1_000
_SELLER_FAULTS = ("unreachable", NO_FILE)


class FunctionSales(TimedProducts):
    """Offers direct calls for each version of `native` that this node sells at a price per
    second.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._offers = node.services[SoldCapabilities]
        self._turns = WorkerTurns(1)

    def make_products(self, offered: OfferedCapability) -> dict[bytes, Product]:
        # Use the price that the owner has set, not the one that the node has learned for tasks. The
        # learned price reflects the machine's speed, and so does billing by measured time, so the
        # speed would count twice.
        second_price = self._offers.owner_rates.get(offered.id)
        if offered.name != NATIVE or not second_price:
            return {}
        cost = self._offers.costs[offered.id]
        with_margin_ppm = second_price * (PPM + cost.margin_ppm)
        per_ms = -(-with_margin_ppm // (PPM * 1_000))  # rounded up
        rates = Rates(0, make_rates(cost).per_input, min(per_ms, RATE_MAX))
        self._turns.slots = self._node.executor.get_load(offered.id).workers
        product = _FunctionProduct(self._node, offered.id, rates, self._turns)
        return {compute_functions_id(offered.id): product}


class _FunctionProduct:
    """Runs packs for one version of `native`. It shares the node's worker processes with tasks."""

    name = "functions"

    def __init__(self, node: NodeContext, native: bytes, rates: Rates, turns: WorkerTurns) -> None:
        self._node = node
        self._capability_id = native
        self._turns = turns
        self.rates = rates
        self.jobs = turns.slots

    def serves(self, buyer: bytes) -> bool:
        return self._node.services[SoldCapabilities].serves(self._capability_id, buyer)

    def make_meter(self, data: bytes) -> TimeMeter:
        return TimeMeter(data, read_elapsed_ms)

    async def run(self, work: CallWork) -> None:
        try:
            head, items = decode_input(work.data)
        except InvalidPack as error:
            raise CallFailed("rejected", str(error), "InvalidPack") from None
        if head.allowance_ms < ALLOWANCE_MS_MIN:
            detail = (
                f"expected an allowance of at least {ALLOWANCE_MS_MIN} ms, got {head.allowance_ms}"
            )
            raise CallFailed("rejected", detail, "InvalidPack")
        turn = work.turn = PackTurns((work.limit_ms or head.allowance_ms) / 1_000)
        turn.may_freeze = bool(work.limit_ms)
        results = _Results(len(items))
        try:
            with ExitStack() as pins:
                context = _make_context(self._node.services[Files], work, head, pins)
                await self._run_turns(replace(context, turn=turn), head, items, results)
        except ExecutorClosed:
            raise CallFailed("failed", "the seller's node is stopping") from None
        finally:
            self._turns.leave(turn)
        if turn.used_s:
            input_bytes_run = sum(map(len, items[: len(results.collected)]))
            work.units = (input_bytes_run, 0)
        for part in results.encode():
            await work.emit(part)

    async def _run_turns(
        self, context: RunContext, head: PackHead, items: Sequence[bytes], results: _Results
    ) -> None:
        turn = context.turn
        buyer = context.buyer
        timeout_s = head.queue_timeout_ms / 1_000
        assert turn is not None
        while not (results.must_stop or turn.is_over or turn.used_s > PACK_SECONDS_MAX):
            done_count = len(results.collected)
            used_s = turn.used_s
            with trio.move_on_after(timeout_s) as wait_scope:
                # The timeout covers only the wait for a worker, not the run.
                turn.on_worker = lambda: setattr(wait_scope, "deadline", math.inf)
                if done_count and turn.must_end.is_set():
                    self._turns.leave(turn)
                if not done_count or turn.must_end.is_set():
                    await self._turns.enter(buyer, turn, has_begun=done_count > 0)
                outcome = await self._node.executor.execute_turn(
                    self._capability_id, items[done_count:], context
                )
            if wait_scope.cancelled_caught:
                return
            if isinstance(outcome, FailedRun) and outcome.is_handed_back:
                turn.rewind(used_s)
                return
            results.add(
                [RunFailed("unreachable", outcome.detail)]
                if isinstance(outcome, FailedRun)
                else outcome.results
            )
            results.must_stop |= turn.awaits_files
            timeout_s = _NEXT_TURN_TIMEOUT_SECONDS


class _Results:
    """Collects the results of a pack's calls, in order. `must_stop` is set once no further call
    should run: all have run, a limit on output or failures is reached, or the seller or the
    allowance has failed a call.
    """

    def __init__(self, count: int) -> None:
        self.collected: list[ItemResult] = []
        self.must_stop = False
        self._call_count = count
        self._output_bytes = count_result_overhead(count)
        self._failures = 0

    def add(self, outcomes: Sequence[RunResult]) -> None:
        for outcome in outcomes:
            bytes_left = DIRECT_BYTES_MAX - _REASON_BYTES_MAX - self._output_bytes
            if isinstance(outcome, bytes) and len(outcome) > bytes_left:
                if self.collected:  # leave it out; it may fit into a pack of its own
                    self.must_stop = True
                    return
                outcome = make_output_failure(len(outcome), bytes_left)
            if isinstance(outcome, bytes):
                status = OUTPUT
                body = outcome
            else:
                status, body = self._record_failure(outcome)
            self.collected.append((status, body))
            self._output_bytes += len(body)
        is_over_limit = self._output_bytes > OUTPUT_BYTES_MAX or self._failures >= FAILURES_MAX
        self.must_stop |= is_over_limit or len(self.collected) == self._call_count

    def _record_failure(self, failed: RunFailed) -> ItemResult:
        if failed.reason == OVERRUN:
            failure = PackFailure.ALLOWANCE
        elif failed.reason in _SELLER_FAULTS:
            failure = PackFailure.SELLER
        else:
            failure = PackFailure.CALL
        self._failures += 1
        self.must_stop |= failure is not PackFailure.CALL
        return REJECTED, (failure + failed.detail.encode(errors="replace"))[:_REASON_BYTES_MAX]

    def encode(self) -> list[bytes]:
        """Encode the pack's output as one or two pieces to send. A large last result is a piece of
        its own, which saves copying it.
        """
        left_out = [(LEFT_OUT, b"")] * (self._call_count - len(self.collected))
        encoded = encode_result_parts(self.collected + left_out)
        *parts, last = (part for part in encoded if part)
        if len(last) > OUTPUT_BYTES_MAX:
            return [b"".join(parts), last]
        return [b"".join([*parts, last])]


def _make_context(files: Files, work: CallWork, head: PackHead, pins: ExitStack) -> RunContext:
    """Make the context of a pack's run. Its files are fetched from its buyer and the sellers that
    it names, and are kept until `pins` closes."""
    buyer = work.buyer
    outage_max_s = UNFOLLOWED_SECONDS_MAX if work.run else 0.0  # a worker is idle meanwhile

    async def fetch(named: NamedFile) -> Path:
        file = FileRef(named.root, named.size)
        pins.enter_context(files.store.pin(file))
        try:
            return await files.transfers.fetch(
                file, [buyer], buyer, away_s=outage_max_s, is_from_buyer=True
            )
        except EconodeError as error:
            raise RunFailed(NO_FILE, f"cannot get the file {named.name}: {error}") from None

    async def store(path: Path) -> NamedFile:
        try:
            file = await files.keep(path, buyer, None)
        except (EconodeError, OSError) as error:
            reason = error.strerror if isinstance(error, OSError) else error
            raise RunFailed(NO_FILE, f"cannot store the file {path.name}: {reason}") from None
        pins.enter_context(files.store.pin(file))
        work.files.append(file)
        return NamedFile(file.root, file.size, path.name)

    needs = Needs(head.memory_bytes, head.cores) if head.memory_bytes or head.cores else UNSET
    return RunContext(buyer, TaskTerms(needs=needs), fetch, store)
