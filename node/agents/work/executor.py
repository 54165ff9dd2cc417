"""The executor, which runs the capabilities (bytes -> bytes, the user's own code) of this node.

It finds a capability in the `registry`, lets its run wait in the `call_queue`, and has `running`
call its runner (`node/agents/work/runners/`).
Whatever a capability does is an Outcome, never a fault of the node.

A "lent" capability is served by another program of the owner (`econode serve`). A pack is a task
with many inputs, its items; a turn is one call of a program with several items.
"""

from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import AbstractAsyncContextManager
from functools import partial
from pathlib import Path
from pkgutil import resolve_name

import trio

from crdt.facts.resources import Amounts, Needs
from node.agents.work import running
from node.agents.work.admission import RunAdmission
from node.agents.work.call_queue import CallQueue
from node.agents.work.context import NO_TASK, RunContext
from node.agents.work.guests import Visit
from node.agents.work.items import ItemsRun
from node.agents.work.limits import CallLimits as CallLimits
from node.agents.work.limits import count_workers
from node.agents.work.limits import read_limits as read_limits
from node.agents.work.outcomes import Completed as Completed
from node.agents.work.outcomes import ExecutorClosed as ExecutorClosed
from node.agents.work.outcomes import FailedRun as FailedRun
from node.agents.work.outcomes import FailureReason as FailureReason
from node.agents.work.outcomes import Outcome as Outcome
from node.agents.work.outcomes import Timed, TurnRun, make_outcome
from node.agents.work.outcomes import convert_failure as convert_failure
from node.agents.work.registry import CapabilityRegistry
from node.agents.work.run_logs import RunLogs
from node.agents.work.runners import RUNNERS
from node.agents.work.runners.base import CapabilityRun, CapabilityRunner, RunnerContext
from node.agents.work.worker_process import remove_tree
from node.home.capability import CapabilitySpec, InvalidCapability
from node.home.config import Config, Storage
from protocols.agents.workload import CapabilityLoad


class CapabilityExecutor:
    """Runs capabilities, at most `workers` at a time, others wait in order.

    `scratch` belongs to the executor alone: it is emptied at start. `folder` is the config's
    folder, where the user's modules and programs are found.
    """

    def __init__(
        self,
        specs: Iterable[CapabilitySpec],
        limits: CallLimits,
        workers: int,
        scratch: Path,
        folder: Path | None = None,
        environment_bytes_max: int = Storage().environment_bytes_max,
    ) -> None:
        if workers < 1:
            raise InvalidCapability(f"workers must be at least 1, it is {workers}")
        self.logs = RunLogs()
        folder = (folder or Path.cwd()).absolute()
        self._registry = CapabilityRegistry(specs, limits, folder)
        self._queue = CallQueue(workers, self._registry)
        self.health = self._registry.health
        self.guests = self._queue.guests
        self._runner_context = RunnerContext(
            folder, scratch.absolute(), limits, workers, environment_bytes_max, self.guests
        )
        self.hirers = self._runner_context.hirers
        self._runner_context.runners += (
            resolve_name(f"node.agents.work.runners.{name}")(self._runner_context)
            for name in RUNNERS
        )
        self._runs_by_name: dict[bytes | None, CapabilityRun] = {}
        self._nursery: trio.Nursery | None = None

    @property
    def admission(self) -> RunAdmission:
        return self._queue.admission

    @admission.setter
    def admission(self, admission: RunAdmission) -> None:
        self._queue.admission = admission

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Start the runners, and serve until cancelled. On return all their processes are dead."""
        await trio.to_thread.run_sync(self._clear_scratch)
        started = []
        try:
            async with trio.open_nursery() as nursery:
                for runner in self._runner_context.runners:
                    specs = [
                        spec
                        for spec in self.list_specs()
                        if self._runner_context.find(spec) is runner
                    ]
                    await runner.start(specs, nursery)
                    started.append(runner)
                nursery.start_soon(self.guests.run)
                self._queue.is_open = True
                self._nursery = nursery
                task_status.started()
                await self.health.run()
        finally:
            self._queue.is_open = False
            with trio.CancelScope(shield=True):
                await self._queue.end_calls()
                for runner in started:
                    await runner.close()

    def _clear_scratch(self) -> None:
        self._runner_context.scratch.mkdir(mode=0o700, parents=True, exist_ok=True)
        for leftover in self._runner_context.scratch.iterdir():
            remove_tree(leftover)

    def lend(self, spec: CapabilitySpec, jobs: int, limits: CallLimits | None = None) -> None:
        """Add or replace a lent capability, an HTTP service that takes `jobs` calls at a time.

        `limits` replaces the executor's default limits for it. Only those on time, input size and
        output size are enforced here.
        """
        if (former := self._registry.specs.get(spec.id)) and former.target != spec.target:
            self._drop_runner_state(spec.id)
        self._registry.lend(spec, jobs, limits)

    def add(self, spec: CapabilitySpec) -> None:
        """Add a capability. Its runner must have been started: see `prepare_for`."""
        self._registry.add(spec)

    async def prepare_for(self, spec: CapabilitySpec) -> None:
        """Start the capability's runner, unless it runs others of that kind already."""
        runner = self._runner_context.find(spec)
        if self._nursery and not any(
            self._runner_context.find(other) is runner for other in self.list_specs()
        ):
            await runner.start([spec], self._nursery)

    async def resize(self, settings: Config) -> None:
        """Apply new settings for cores, memory and priority to runs that start from now on."""
        self._registry.limits = self._runner_context.limits = read_limits(settings)
        self._queue.workers = self._runner_context.workers = count_workers(settings)
        self._runner_context.generation += 1
        self.guests.configure(settings)
        await self.end_idle_processes()

    async def end_idle_processes(self) -> None:
        for runner in self._runner_context.runners:
            await runner.end_idle()

    def list_runners(self) -> list[CapabilityRunner]:
        return list(self._runner_context.runners)

    def list_specs(self) -> list[CapabilitySpec]:
        """The node's own capabilities, and those that are lent."""
        return list(self._registry.specs.values())

    def take_back(self, capability_id: bytes) -> None:
        """Remove a lent capability, so that its calls are refused."""
        if capability_id in self._registry.lent_slots:
            self._drop_runner_state(capability_id)
            self._registry.take_back(capability_id)
            self._queue.pace.forget(capability_id)

    def _drop_runner_state(self, capability_id: bytes) -> None:
        for runner in self._runner_context.runners:
            runner.forget(capability_id)

    def get_load(self, capability_id: bytes) -> CapabilityLoad:
        """The load of the workers that serve a capability: their queued and running calls, the
        capability's recent run times, and the machine's free resources.
        """
        return self._queue.get_load(capability_id)

    def occupy(self, workers: int) -> AbstractAsyncContextManager[None]:
        """Hold so many workers during the block."""
        return self._queue.occupy(workers)

    def could_fit(self, amounts: Amounts) -> bool:
        """Whether the idle machine would have these resources, and a worker for each core."""
        needs = Needs(*amounts)
        return needs.cores <= self._runner_context.workers and self.admission.resources.meets(needs)

    def count_busy_workers(self, capability_id: bytes) -> int:
        """The workers of a capability that are in use, for whatever work."""
        return self._queue.count_busy_workers(capability_id)

    def count_busy(self) -> int:
        """The workers in use, and the runs that wait for one."""
        return self._queue.count_busy()

    def keep_workers(self, count: int) -> None:
        """Keep `count` idle workers alive, because work for them is expected."""
        self._runner_context.kept = max(1, count)

    def get_limits(self, capability_id: bytes) -> CallLimits:
        """The limits that hold for a run of this capability."""
        return self._registry.get_limits(capability_id)

    def read_progress(self, name: bytes) -> int:
        """The progress that the named run reports, in ppm; 0 if it reports nothing readable."""
        folder = run.folder if (run := self._runs_by_name.get(name)) else None
        if folder is None:
            log = self.logs.get(name)
            return 0 if log is None else log.progress_ppm
        return running.read_progress_file(folder)

    async def execute(
        self,
        capability_id: bytes,
        data: bytes,
        name: bytes | None = None,
        lease_ms: int = 0,
        context: RunContext = NO_TASK,
    ) -> Outcome:
        """Run one capability on `data` when a worker is free.

        The wait for a worker does not count against the time limit. `name` identifies the run for
        `read_progress`, and in `logs`, which keeps its standard error and failure. `lease_ms` is
        the task's time allowance, which sets how much a sandboxed script may compute. Cancelling
        kills the run. Raises ExecutorClosed if the executor is not running.
        """

        async def work(runner: CapabilityRunner, run: CapabilityRun) -> Outcome:
            refusal = running.find_refusal(runner, run, data)
            if refusal is not None:  # without waiting for a worker
                return make_outcome(refusal)

            async def call() -> Outcome:
                return make_outcome(await running.call_one(self.health, runner, run, data))

            self._runs_by_name[name] = run
            try:
                return await self._queue.run_on_worker(run, call)
            finally:
                self._runs_by_name.pop(name, None)

        return await self._run_with_log(capability_id, name, lease_ms, context, work)

    async def execute_items(
        self,
        capability_id: bytes,
        items: Sequence[bytes],
        name: bytes | None = None,
        lease_ms: int = 0,
        context: RunContext = NO_TASK,
    ) -> ItemsRun | FailedRun:
        """Like `execute` for each of `items`, one after another on one worker. The limits apply to
        each item separately. Returns `FailedRun` if the capability could not be run at all.
        """

        async def work(runner: CapabilityRunner, run: CapabilityRun) -> ItemsRun | FailedRun:
            call = partial(running.call_items, self.health, runner, run, items)
            return await self._queue.run_on_worker(run, call)

        return await self._run_with_log(capability_id, name, lease_ms, context, work)

    async def execute_turn(
        self, capability_id: bytes, items: Sequence[bytes], context: RunContext
    ) -> TurnRun | FailedRun:
        """Make one call of the program with as many leading items as it accepts, and then free the
        worker.
        """

        async def work(runner: CapabilityRunner, run: CapabilityRun) -> TurnRun | FailedRun:
            call = partial(running.call_turn, self.health, runner, run, items)
            return await self._queue.run_on_worker(run, call)

        return await self._run_with_log(capability_id, None, 0, context, work)

    async def _run_with_log(
        self,
        id_: bytes,
        name: bytes | None,
        lease_ms: int,
        context: RunContext,
        work: Callable[[CapabilityRunner, CapabilityRun], Awaitable[Timed | FailedRun]],
    ) -> Timed | FailedRun:
        outcome: Timed | FailedRun
        with self.logs.open(name) as log:
            if (spec := self._registry.specs.get(id_)) is None:
                outcome = FailedRun(FailureReason.REFUSED, f"no capability {id_.hex()[:64]} here")
            else:
                is_lent = id_ in self._registry.lent_slots
                limits = self.get_limits(id_)
                visit = Visit(context, id_)
                run = CapabilityRun(spec, limits, name, lease_ms, context, log, is_lent, visit)
                outcome = await work(self._runner_context.find(spec), run)
            if isinstance(outcome, FailedRun):
                log.failure = outcome.detail
                log.limit = outcome.limit or ""
            return outcome
