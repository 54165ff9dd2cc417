"""One paid call at its seller: a single command, or an array of them.

A sale puts its runs into the machine's queue, starts those whose turn has come, and adds up their
cost. It is the call's stopwatch, which shows core-seconds divided by the call's width.

Invariants:
- Each unfinished run is either in `_waiting` or in `_attempts`.
- Only `_change_state` changes the state. Waiting runs are in the machine's queue exactly while the
  state is QUEUEING.
- The state is not stored. A restored sale begins DORMANT.
- A run's processes move only while its claim has cores and workers.
- A forgotten sale never stores its record again.

All methods run in the node's event loop, so others interleave only at an `await`. But the queue
may call `_on_decision` during any change to it, even one by another sale.
"""

import math
from enum import Enum, auto
from functools import partial
from typing import Protocol

import trio

from econode.exec.formats.messages import WITHDRAWN, Outcome
from econode.exec.formats.queue_messages import NO_BID, Pause, QueueEntry, StageCounts
from econode.exec.formats.states import RunState, choose_after_stop
from node.agents.work.executor import CapabilityExecutor
from node.calls.kept_results import STORED_RETENTION_MS
from node.calls.stored_calls import StoredCall
from node.exec.queue.attempt import Attempt, Stop
from node.exec.queue.hosted import HostedRun
from node.exec.queue.records import FollowerWait, SaleRecord
from node.exec.queue.store import RunStore
from node.machine.clock import read_clock_ms
from protocols.exec.pausing import Brake
from protocols.sharing.queue import QueueObstacle, ResourceClaim

NODE_STOPPED = "the seller's node has stopped during the command"
_CANCELLED = "it was cancelled"
_UNFUNDED = "it waits for its buyer's credits or budget"
_FOLLOWS = "it waits for the files of the job before it"
_SAVE_SECONDS = 5.0


class SaleState(Enum):
    """Whether a sale's waiting runs may start, or why not. The first that applies is the state."""

    FORGOTTEN = auto()
    """The sale is over, and its record is deleted. This state is final."""
    UNFUNDED = auto()
    """Its buyer must pay more. The runs that have started are frozen."""
    DORMANT = auto()
    """`carry_out` has not begun, or has ended."""
    BLOCKED = auto()
    """The machine has an obstacle, or the sale has a `Pause`. The runs that have started go on."""
    QUEUEING = auto()
    """Its waiting runs start when their turn comes."""


class QueueRunner(Protocol):
    """Executes runs. The feature `exec` has one."""

    def find_obstacle(self, sale: Sale) -> str | None:
        """Why no run of this sale can start now; None if one can."""

    def find_revocation(self, sale: Sale) -> str | None:
        """Why the sale must end; None if it may go on."""

    async def execute(self, sale: Sale, attempt: Attempt) -> Outcome:
        """Prepare and start a run, and wait until its processes are gone."""

    async def collect(self, run: HostedRun) -> None:
        """Store the files of a run that has its outcome."""


class Sale:
    """`group` is the account under which the queue counts the buyer's use."""

    def __init__(
        self,
        call: StoredCall,
        record: SaleRecord,
        group: bytes,
        runner: QueueRunner,
        executor: CapabilityExecutor,
        store: RunStore,
    ) -> None:
        self.call = call
        self.record = record
        self.runner = runner
        self._group = group
        self._executor = executor
        self._store = store
        self._waiting: dict[HostedRun, ResourceClaim] = {}
        self._attempts: dict[HostedRun, Attempt] = {}
        self._nursery: trio.Nursery | None = None
        self._has_ended = trio.Event()
        self._state = SaleState.DORMANT
        self._machine_obstacle: str | None = None
        self._brake = Brake()
        self._saved_at = -math.inf
        self._moved_at = trio.current_time()

    @property
    def is_over(self) -> bool:
        return not (self.record.is_open or self._waiting or self._attempts)

    @property
    def is_stopping(self) -> bool:
        """Whether `stop` was called, and some runs have yet to end."""
        return self.record.outcome is not None and bool(self._attempts)

    def tally(self) -> StageCounts:
        return StageCounts(
            len(self._waiting), len(self._attempts), self.record.done, self.record.failed
        )

    def save(self) -> None:
        if self._state is SaleState.FORGOTTEN:
            return
        self.record.terms = self.call.read_terms()
        self._store.put(("sale", self.call.buyer, self.call.id), self.record)
        self._saved_at = trio.current_time()

    def forget(self) -> None:
        """Delete the record of a sale that is over. Its runs stay."""
        self._change_state(SaleState.FORGOTTEN)
        self._store.put(("sale", self.call.buyer, self.call.id), None)

    # --- the state --------------------------------------------------------------------------------

    def _choose_funded_state(self) -> SaleState:
        if self._nursery is None:
            return SaleState.DORMANT
        may_start = self._machine_obstacle is None and self._find_pause() is None
        return SaleState.QUEUEING if may_start else SaleState.BLOCKED

    def _find_pause(self) -> Pause | None:
        if self.record.wait is not None:
            return Pause.FOLLOWS
        return self._brake.find_pause(trio.current_time())

    def _update_state(self) -> None:
        """Follow a change of the nursery, the obstacle or the pause. None ends UNFUNDED."""
        if self._state not in (SaleState.FORGOTTEN, SaleState.UNFUNDED):
            self._change_state(self._choose_funded_state())

    def _change_state(self, state: SaleState) -> None:
        previous = self._state
        if previous in (state, SaleState.FORGOTTEN):
            return
        self._state = state
        if state is SaleState.QUEUEING:
            self._enqueue(list(self._waiting))
        elif previous is SaleState.QUEUEING:
            self._executor.admission.leave(*self._waiting.values())

    # --- the call's stopwatch ---------------------------------------------------------------------

    @property
    def used_s(self) -> float:
        """The time for which its commands have run."""
        return self.record.ran_s

    @property
    def is_frozen(self) -> bool:
        return bool(self._attempts) and all(run.state is RunState.FROZEN for run in self._attempts)

    def read_ms(self) -> int:
        for attempt in self._attempts.values():
            self._count_cost(attempt)
        return self._to_billed_ms(self.record.core_s + self.record.surcharge_core_s)

    def _to_billed_ms(self, core_s: float) -> int:
        return math.ceil(1_000 * core_s * NO_BID / self.record.bid / self.record.width)

    def count_surcharge(self) -> int:
        """The part of the payments that was for turns, in millionths of a credit."""
        terms = self.call.read_terms()
        return min(
            terms.paid, terms.rates.per_output * self._to_billed_ms(self.record.surcharge_core_s)
        )

    def set_frozen(self, cause: str, is_frozen: bool) -> None:
        """Stop or continue for want of payment. Frozen runs give up their cores."""
        if is_frozen == (self._state is SaleState.UNFUNDED):
            return
        with self._executor.admission.gather_changes():  # the frozen go before the waiting
            self._change_state(SaleState.UNFUNDED if is_frozen else self._choose_funded_state())
            for attempt in self._attempts.values():
                attempt.set_unfunded(is_frozen)

    def _count_cost(self, attempt: Attempt) -> None:
        ran_s, core_s = attempt.take_cost(self.record.width)
        self.call.set_pace(attempt.claim.price / self.record.bid)
        self.record.ran_s += ran_s
        self.record.core_s += core_s
        self.record.surcharge_core_s += core_s * (attempt.claim.price - NO_BID) / NO_BID

    # --- waiting ----------------------------------------------------------------------------------

    def add(self, runs: list[HostedRun]) -> None:
        """Take over stored runs. Each is new, or was loaded after a restart.

        The sale may have been stopped while new runs were written. They then end with its outcome.
        """
        for run in runs:
            run.call = self.call
        self._queue_or_end([run for run in runs if not run.state.is_over])

    def _queue_or_end(self, runs: list[HostedRun]) -> None:
        """Decide on runs that have no processes. Those without an outcome may start again."""
        record = self.record
        for run in runs:
            outcome = run.record.outcome or record.outcome
            state = choose_after_stop(
                run.state, run.record.starts, record.may_retry, run.record.is_repeatable
            )
            if outcome or state is RunState.ENDED:
                self._end(run, outcome or Outcome(failure=NODE_STOPPED, is_lost=True))
                continue
            if run.state is not RunState.QUEUED:
                run.change_state(RunState.QUEUED)
            self._give_files(run)  # they may have changed while the run was being stored
            self._waiting[run] = ResourceClaim(
                self._group,
                record.needs,
                record.borrows,
                may_suspend=True,
                is_bulk=record.is_bulk,
                bid=record.bid,
            )
        if self._state is SaleState.QUEUEING:
            self._enqueue([run for run in runs if run in self._waiting])
        self._note_progress()

    def close(self) -> None:
        """Accept no further runs."""
        self.record.is_open = False
        self._note_progress()

    def set_obstacle(self, obstacle: str | None) -> None:
        """Keep the waiting runs from starting for this reason, or let them if it is None."""
        self._machine_obstacle = obstacle
        self._update_state()

    def _enqueue(self, runs: list[HostedRun]) -> None:
        listeners = {self._waiting[run]: partial(self._on_decision, run) for run in runs}
        self._executor.admission.join(listeners)

    def explain_wait(self, run: HostedRun) -> str:
        """Why a run does not move now; empty if it does."""
        if self._state is SaleState.UNFUNDED:
            return _UNFUNDED
        if attempt := self._attempts.get(run):
            return attempt.explain_wait()
        if run not in self._waiting:
            return ""
        if pause := self._find_pause():
            return _FOLLOWS if pause is Pause.FOLLOWS else self._brake.reason[:200]
        queue = self._executor.admission.queue
        obstacle = queue.find_obstacle(self._waiting[run], queue.count_free()) or QueueObstacle.TURN
        return self._machine_obstacle or obstacle.value

    def withdraw(self, runs: list[HostedRun]) -> None:
        """End those of these runs that wait, and have never started.

        A withdrawal races with the run's turn. A run that has got its turn is left alone.
        """
        fresh = [run for run in runs if run in self._waiting and not run.record.starts]
        self._end_waiting(fresh, WITHDRAWN)

    def _end_waiting(self, runs: list[HostedRun], outcome: Outcome) -> None:
        self._executor.admission.leave(*(self._waiting.pop(run) for run in runs))
        for run in runs:
            self._end(run, outcome)
        self._note_progress()

    def set_pause(self, seconds: int) -> None:
        self._brake.set_rest(seconds, trio.current_time())
        self._update_state()

    # --- following other jobs: all of the runs wait, until `inherit` ------------------------------

    def go_on_waiting(self, wait: FollowerWait) -> None:
        """Note that the wait has a prospect, so that the sale does not expire."""
        self._moved_at = trio.current_time()
        if wait != self.record.wait:
            self.record.wait = wait
            self.save()

    def replace_base(self, manifest: bytes) -> None:
        if manifest != self.record.manifest:
            self.record.manifest = manifest
            self._pass_on_files()

    def inherit(self, changes: bytes) -> None:
        """Let the runs start, with these changes laid over their files."""
        self.record.inherited = changes
        self.record.wait = None
        self._pass_on_files()
        self._update_state()

    def _pass_on_files(self) -> None:
        self.save()
        for run in self._waiting:
            self._give_files(run)

    def _give_files(self, run: HostedRun) -> None:
        files = (self.record.manifest, *run.record.manifests[1:]), self.record.inherited
        if files != (run.record.manifests, run.record.inherited):
            run.record.manifests, run.record.inherited = files
            run.save()

    # --- running ----------------------------------------------------------------------------------

    async def carry_out(self) -> Outcome:
        """Run all commands. If the node stops, those that have not started stay queued."""
        async with trio.open_nursery() as self._nursery:
            try:
                self._update_state()
                self._note_progress()
                await self._has_ended.wait()
            finally:
                self._nursery = None
                self._update_state()
                if self.call.is_cancelled:
                    self.stop(_CANCELLED, 0)
        record = self.record
        outcome = record.outcome or Outcome(exit_code=1 if record.failed else 0)
        return Outcome(
            outcome.exit_code,
            outcome.failure,
            tally=self.tally(),
            core_ms=max(0, round(1_000 * record.core_s)),
            is_lost=record.has_lost_run,
            usage=record.usage,
        )

    def _on_decision(self, run: HostedRun) -> None:
        """The queue has given cores to a run, or has taken them."""
        if run in self._waiting:
            assert self._nursery is not None  # the state is QUEUEING
            run.change_state(RunState.PREPARING)
            self._attempts[run] = Attempt(run, self._waiting.pop(run), self._executor)
            self._nursery.start_soon(self._attempt, self._attempts[run])
        self._attempts[run].follow_claim()

    async def _attempt(self, attempt: Attempt) -> None:
        run = attempt.run
        try:
            run.record.outcome = await attempt.supervise(partial(self.runner.execute, self))
        finally:
            self._count_cost(attempt)
            # A stop races with the command's own exit, and wins even if there is an exit code.
            # A cancelled call alone does not replace an outcome.
            stop = attempt.stopped_by
            if self.call.is_cancelled:
                if stop is not None or run.record.outcome is None:
                    run.record.outcome = Outcome(failure=_CANCELLED)
            elif stop is not None:
                stopped = Outcome(failure=stop.reason, has_met_limit=stop.is_own_limit)
                run.record.outcome = None if stop.is_shutdown else stopped
            elif attempt.has_fault and self.record.may_pause:
                self._pause_for_fault(run)
            self.save()
            try:
                await self.runner.collect(run)
            finally:
                # The run stays an attempt during `collect`, so the sale is not over before that.
                del self._attempts[run]
                self._queue_or_end([run])
                self._update_state()

    def _pause_for_fault(self, run: HostedRun) -> None:
        assert run.record.outcome is not None
        failure = run.record.outcome.failure
        self._brake.note_fault(failure, trio.current_time())
        self._update_state()
        if self._brake.is_hopeless:
            self._end_waiting(list(self._waiting), Outcome(failure=failure))
        elif self.record.awaits_recovery and not run.record.starts:
            run.record.outcome = None  # so it is queued again, and can still be withdrawn

    def _end(self, run: HostedRun, outcome: Outcome) -> None:
        run.end(outcome)
        record = self.record
        record.has_lost_run |= outcome.is_lost
        if outcome.exit_code == 0:
            record.done += 1
        elif not outcome.is_withdrawal:
            record.failed += 1
        if record.may_pause:
            if outcome.exit_code is not None:
                self._brake.note_exit()
            self._brake.note_totals(record.done, record.failed, trio.current_time())
        if not record.is_array:
            record.outcome = outcome
            record.usage = run.record.usage

    def _note_progress(self) -> None:
        self._moved_at = trio.current_time()
        self.save()
        if self.is_over:
            self._store.put(("order", self.call.buyer, self.call.id), None)
            self._has_ended.set()

    def stop(self, reason: str, grace_s: float) -> None:
        """End all runs. Running ones get TERM, and are killed after the grace period."""
        if self.is_over:
            return
        # With this outcome, `_queue_or_end` ends every run that it gets later.
        self.record.outcome = Outcome(failure=reason)
        self.record.is_open = False
        self._end_waiting(list(self._waiting), self.record.outcome)
        self.stop_started(Stop(reason), grace_s)

    def stop_started(self, cause: Stop, grace_s: float) -> None:
        for attempt in self._attempts.values():
            attempt.stop(cause, grace_s)

    def tick(self) -> None:
        """Measure the runs, and store what has changed. Call this about once a second."""
        for attempt in self._attempts.values():
            attempt.tick()
        self._update_state()  # a pause may be over
        if self.read_ms() >= self.record.terms.limit_ms:
            self.stop("it has used all the time that its buyer pays for", 0)
        has_runs = bool(self._waiting or self._attempts) and self.record.wait is None
        is_waiting_for_buyer = self._state is SaleState.UNFUNDED or not has_runs
        if not is_waiting_for_buyer:
            self._moved_at = trio.current_time()
        elif trio.current_time() > self._moved_at + STORED_RETENTION_MS / 1_000:
            self.stop("its buyer has not returned", 0)
        is_due = trio.current_time() >= self._saved_at + _SAVE_SECONDS
        if is_due and (self._attempts or self.call.read_terms() != self.record.terms):
            self.save()
            for run in self._attempts:
                run.save()

    def describe(self) -> QueueEntry:
        record = self.record
        running = (run for run in self._attempts if run.state is RunState.RUNNING)
        foremost = next(running, None) or next(iter(self._attempts or self._waiting), None)
        pause = self._find_pause()
        explained = next(iter(self._waiting), foremost) if pause else foremost
        memory_bytes, cores, gpus = record.needs
        return QueueEntry(
            buyer=self.call.buyer,
            job=record.job,
            command=record.command,
            state=foremost.state if foremost else RunState.RECEIVING,
            reason=self.explain_wait(explained) if explained else "",
            age_ms=max(0, read_clock_ms() - record.created_ms),
            cores=cores,
            borrows=record.borrows,
            memory_bytes=memory_bytes,
            gpus=gpus,
            is_urgent=record.bid > NO_BID,
            tally=self.tally(),
            pause=pause,
        )
