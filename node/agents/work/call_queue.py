"""Makes runs wait for a worker and for their resources, times them, and ends them at a stop."""

from collections.abc import AsyncIterator, Awaitable, Callable
from contextlib import ExitStack, asynccontextmanager
from dataclasses import replace

import trio

from node.agents.work.admission import RunAdmission
from node.agents.work.guests import Guests
from node.agents.work.outcomes import ExecutorClosed, FailedRun, FailureReason, Timed
from node.agents.work.pace import RunTracker
from node.agents.work.registry import CapabilityRegistry
from node.agents.work.runners.base import CapabilityRun
from node.machine import open_files
from protocols.agents.workload import CapabilityLoad

# Calls that may wait for a free worker; one more is refused.
WAITING_MAX = 1024


class CallQueue:
    """The runs that hold one of the `workers`, or wait for one."""

    def __init__(self, workers: int, registry: CapabilityRegistry) -> None:
        self.workers = workers
        self._registry = registry
        self._slots = trio.CapacityLimiter(workers)
        self._multi_slot_lock = trio.StrictFIFOLock()
        self.guests = Guests(self._slots)
        self.admission = RunAdmission()
        self.pace = RunTracker()
        self._call_scopes: set[trio.CancelScope] = set()
        self._last_call_ended = trio.Event()
        self.is_open = False

    def get_load(self, capability_id: bytes) -> CapabilityLoad:
        pool = self._registry.lent_slots.get(capability_id, self._slots)
        bytes_max = self._registry.get_limits(capability_id).input_bytes_max
        load = self.pace.get_load(capability_id, pool, bytes_max)
        return replace(
            load,
            whole=self.admission.resources.amounts,
            left=self.admission.get_unclaimed_resources(),
        )

    def count_busy_workers(self, capability_id: bytes) -> int:
        return self._registry.lent_slots.get(capability_id, self._slots).borrowed_tokens

    def count_busy(self) -> int:
        return self._slots.borrowed_tokens + self._slots.statistics().tasks_waiting

    @asynccontextmanager
    async def occupy(self, workers: int) -> AsyncIterator[None]:
        """Hold so many workers during the block."""
        with ExitStack() as stack:
            # Without the lock, two runs could each hold half of what they need.
            async with self._multi_slot_lock:
                for _ in range(min(workers, self.workers)):
                    borrower = object()
                    await self._slots.acquire_on_behalf_of(borrower)
                    stack.callback(self._slots.release_on_behalf_of, borrower)
            yield

    async def run_on_worker(
        self, run: CapabilityRun, work: Callable[[], Awaitable[Timed | FailedRun]]
    ) -> Timed | FailedRun:
        """Wait for a worker and for the resources that the task needs, then run and time `work`."""
        capability_id = run.spec.id
        context = run.context
        if pause_reason := self.guests.find_refusal(context):
            return FailedRun(FailureReason.UNREACHABLE, pause_reason, is_handed_back=True)
        if refusal := self.admission.find_refusal(capability_id, context):
            return FailedRun(FailureReason.REFUSED, refusal)
        slots = self._registry.lent_slots.get(capability_id, self._slots)
        if slots.statistics().tasks_waiting >= WAITING_MAX:
            return FailedRun(FailureReason.REFUSED, f"{WAITING_MAX} calls are waiting already")
        if not self.is_open:
            raise ExecutorClosed("this node's task runner is not running")
        scope = trio.CancelScope()
        self._call_scopes.add(scope)
        try:
            with (
                scope,
                self.guests.receive(run.visit),
                self.pace.hold(capability_id, slots) as tracked,
            ):
                direct_buyer = b"" if context.turn is None else context.buyer
                async with self.admission.hold(context.terms.needs, direct_buyer), slots:
                    await open_files.wait_for_room()
                    tracked.began_s = trio.current_time()
                    outcome = await work()
                    if isinstance(outcome, FailedRun):
                        return outcome
                    if context.turn is None:  # a turn is only part of a task, so is not timed
                        self.pace.record_run_time(tracked)
                    run_us = round(1e6 * (trio.current_time() - tracked.began_s - run.visit.held_s))
                    return replace(outcome, run_us=max(1, run_us))
        finally:
            self._call_scopes.remove(scope)
            if not self._call_scopes:
                self._last_call_ended.set()
        if run.visit.ended_by and not scope.cancel_called:
            return FailedRun(FailureReason.UNREACHABLE, run.visit.ended_by, is_handed_back=True)
        raise ExecutorClosed("this node's task runner stopped during the run")

    async def end_calls(self) -> None:
        for scope in self._call_scopes:
            scope.cancel()
        if self._call_scopes:
            self._last_call_ended = trio.Event()
            await self._last_call_ended.wait()
