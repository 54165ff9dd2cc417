"""One start of a run: its hold on cores and workers, its measured use, and its orderly stop."""

import math
import signal
from collections.abc import Awaitable, Callable, Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import trio

from crdt.facts.resources import Needs
from crdt.facts.tasks import TaskTerms
from econode.exec.formats.messages import PRODUCT, TERM_SECONDS, TIMED_OUT, Outcome
from econode.exec.formats.states import RunState
from econode.machine.machine_size import count_cores
from econode.text.quantities import render_duration
from node.agents.work.context import RunContext
from node.agents.work.executor import CapabilityExecutor
from node.agents.work.guests import Visit
from node.calls.sold_upkeep import FROZEN_SECONDS_MIN
from node.exec.queue.hosted import HostedRun
from node.machine.turn import PackTurns
from node.sandbox.containers.container import Container
from protocols.exec.series import extend_usage
from protocols.sharing.queue import QueueObstacle, ResourceClaim

_MEASURE_SECONDS = 3.0
_SAMPLE_MS_MIN = 500
"""Over a shorter time, the lag of the container's counters would look like a peak."""
_NO_CORES = "cores"


@dataclass(frozen=True)
class Stop:
    """Why the seller has ended an attempt. `reason` is a text for the buyer."""

    reason: str
    is_shutdown: bool = False
    """Whether the node is stopping. The run then gets no outcome here, since it may start again."""
    is_own_limit: bool = False
    """Whether the run has met a limit that its order gave."""


class Attempt:
    """The runner sets `time_limit_s`, and runs the processes inside `control`."""

    def __init__(self, run: HostedRun, claim: ResourceClaim, executor: CapabilityExecutor) -> None:
        self.run = run
        self.claim = claim
        self._executor = executor
        self.turn = PackTurns(math.inf)
        self.turn.may_freeze = True
        self.turn.set_frozen(_NO_CORES, True)
        terms = TaskTerms(needs=Needs(*claim.needs))
        self.visit = Visit(
            RunContext(run.buyer, terms, turn=self.turn), PRODUCT, is_repeatable=False
        )
        self.time_limit_s = math.inf
        self.is_own_time_limit = False
        self.has_fault = False
        """Set by the runner if the machine has failed the run, and would fail the next one, too."""
        self._container: Container | None = None
        self.stopped_by: Stop | None = None
        """The first stop, unless the executor has ended the visit for a reason of its own."""
        self._is_supervised = True
        self._workers_scope = trio.CancelScope()
        self._is_unfunded = False
        self._lacking_file = ""
        self._suspended_at = math.inf
        self._counted_s = self._counted_core_s = 0.0
        self._measured_at_s = self._measured_cpu_s = 0.0
        self._sampled_at_ms = self._sampled_cpu_ms = 0

    async def supervise(self, execute: Callable[[Attempt], Awaitable[Outcome]]) -> Outcome | None:
        """Execute the run, and give up its claim. None if it was killed; see `stopped_by`."""
        outcome = None
        try:
            with self._executor.guests.receive(self.visit):
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._hold_workers)
                    outcome = await execute(self)
                    nursery.cancel_scope.cancel()
        finally:
            self._is_supervised = False
            if self.visit.ended_by:
                self.stopped_by = Stop(self.visit.ended_by)
            self._executor.admission.leave(self.claim)
        return outcome

    @contextmanager
    def control(self, container: Container) -> Iterator[None]:
        """Time, watch and freeze the run's processes during the block."""
        run = self.run
        watch = self._executor.guests.watch(
            self.visit, container.pid, lambda: container.memory_bytes, container
        )

        def set_frozen(is_frozen: bool) -> None:
            container.set_frozen(is_frozen)
            if (state := RunState.FROZEN if is_frozen else RunState.RUNNING) is not run.state:
                run.change_state(state)

        run.container = self._container = container
        run.notify_change()
        try:
            with self.turn.control(set_frozen), self.turn.measure(), watch:
                yield
        finally:
            run.container = None
            run.record.peak_memory_bytes = container.peak_memory_bytes

    async def _hold_workers(self) -> None:
        """Keep functions and tasks off the claim's cores, for as long as it has them."""
        while True:
            with trio.CancelScope() as self._workers_scope:
                if self.claim.has_cores:
                    async with self._executor.occupy(self.claim.cores):
                        self.turn.set_frozen(_NO_CORES, not self.claim.has_cores)
                        await trio.sleep_forever()
                await trio.sleep_forever()

    def follow_claim(self) -> None:
        """Freeze the run at once if it has lost its cores. It thaws when it has workers again."""
        self.turn.set_frozen(_NO_CORES, True)
        self._workers_scope.cancel()

    def set_unfunded(self, is_unfunded: bool) -> None:
        self._is_unfunded = is_unfunded
        self._follow_causes()

    def set_lacking_file(self, name: str) -> None:
        """The file for which the run waits, while its buyer is away; else empty."""
        self._lacking_file = name
        self._follow_causes()

    def _follow_causes(self) -> None:
        is_suspended = self._is_unfunded or bool(self._lacking_file)
        if is_suspended != (self._suspended_at < math.inf):
            self._suspended_at = trio.current_time() if is_suspended else math.inf
            if self._is_supervised:
                self._executor.admission.set_suspended(self.claim, is_suspended)

    def explain_wait(self) -> str:
        if not (self._is_supervised and self.turn.is_frozen):
            return ""
        if self.run.state is RunState.PREPARING:
            return self._executor.guests.absence or QueueObstacle.CORES.value
        if self._lacking_file:
            return (
                f"it is frozen at no cost, and waits for {self._lacking_file} from your machine;"
                " `econode job logs -f` sends it"
            )
        if self.claim.has_cores:
            return "it is frozen at no cost, while its owner needs the machine"
        return "it is frozen at no cost, while a job whose turn came first has its cores"

    def take_cost(self, cores_max: int) -> tuple[float, float]:
        """The run time and the billable core-seconds since the last call."""
        used_s = max(0.0, self.turn.used_s)
        core_s = used_s * self.claim.cores
        if self.claim.borrows and self._container:
            core_s = min(
                max(core_s, self._container.cpu_s), (used_s + self.visit.held_s) * cores_max
            )
        new_s = used_s - self._counted_s
        new_core_s = core_s - self._counted_core_s
        self._counted_s = used_s
        self._counted_core_s = core_s
        self.run.record.ran_s += new_s
        return new_s, new_core_s

    def stop(self, cause: Stop, grace_s: float) -> None:
        """Send TERM, and kill the run after the grace period. A frozen one is killed at once."""
        if not self._is_supervised:
            return
        container = self.run.container
        if container is None or self.turn.is_frozen:
            grace_s = 0
        elif grace_s and self.stopped_by is None:
            container.send_signal(signal.SIGTERM)
        self.stopped_by = self.stopped_by or cause
        scope = self.visit.scope
        scope.deadline = min(scope.deadline, trio.current_time() + grace_s)

    def tick(self) -> None:
        self._measure()
        if self.run.record.ran_s >= self.time_limit_s and not self.turn.is_frozen:
            limit = render_duration(round(1_000 * self.time_limit_s))
            self.stop(
                Stop(f"{TIMED_OUT} of {limit}", is_own_limit=self.is_own_time_limit), TERM_SECONDS
            )
        suspended_s = trio.current_time() - self._suspended_at
        is_abandoned = suspended_s > max(FROZEN_SECONDS_MIN, self.turn.used_s)
        if is_abandoned and self._executor.admission.queue.is_in_the_way(self.claim):
            want = "credits" if self._is_unfunded else "a file from your machine"
            reason = f"it stood still for want of {want}, and others needed its memory or GPU"
            self.stop(Stop(reason), 0)

    def _measure(self) -> None:
        if (container := self.run.container) is None:
            return
        self.claim.used_memory_bytes = container.memory_bytes
        clock_s = self.turn.used_s + self.visit.held_s
        if not self.claim.is_bulk:  # nothing shows the series of a sweep's many runs
            self._sample(container, round(1_000 * clock_s))
        passed_s = clock_s - self._measured_at_s
        if not self.claim.borrows or passed_s < _MEASURE_SECONDS:
            return
        # Also count the processes that wait for a core. Otherwise a machine that its owner keeps
        # busy would seem to have room for any number of runs.
        demand = (container.cpu_s - self._measured_cpu_s) / passed_s
        demand = max(demand, container.count_runnable())
        cores = self._executor.admission.resources.cores
        is_saturating = round(demand) >= count_cores()  # the owner may state more than there are
        self.claim.used_cores = cores if is_saturating else min(demand, cores)
        self._measured_at_s = clock_s
        self._measured_cpu_s = container.cpu_s

    def _sample(self, container: Container, clock_ms: int) -> None:
        passed_ms = clock_ms - self._sampled_at_ms
        if passed_ms < _SAMPLE_MS_MIN:
            return
        cpu_ms = max(0, round(1_000 * container.cpu_s) - self._sampled_cpu_ms)
        record = self.run.record
        record.usage = extend_usage(record.usage, passed_ms, cpu_ms, container.memory_bytes)
        self._sampled_at_ms = clock_ms
        self._sampled_cpu_ms += cpu_ms
