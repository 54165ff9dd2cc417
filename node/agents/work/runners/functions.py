"""Runs Python functions (`module:function`) in workers that keep their modules imported.

A function whose results are checked by running it again (`exact`) must not depend on the iteration
order of a set of strings, which differs between processes.
"""

from collections.abc import Sequence
from weakref import WeakKeyDictionary

import trio

from econode.agents import worker
from econode.agents.worker_failures import decode_reply, make_exit_failure
from node.agents.work.items import RunResult
from node.agents.work.runners.base import CapabilityRun, CapabilityRunner, RunnerContext
from node.agents.work.worker_process import WorkerEnded, WorkerProcess
from node.home.capability import CapabilitySpec
from node.machine.beat import await_beat
from node.machine.gpus import ASSIGNED_GPUS

IDLE_SECONDS_MAX = 60.0
"""A worker that is idle for longer is ended, except for the `RunnerContext.kept` most recently
used."""


class Functions(CapabilityRunner):
    bounds_addresses = False
    """Whether the memory limit applies to a worker's address space."""

    def __init__(self, shared: RunnerContext) -> None:
        super().__init__(shared)
        self._idle: list[tuple[float, WorkerProcess]] = []
        self._generations = WeakKeyDictionary[WorkerProcess, int]()

    def handles(self, spec: CapabilitySpec) -> bool:
        return spec.kind == "python"

    async def start(self, specs: Sequence[CapabilitySpec], nursery: trio.Nursery) -> None:
        if specs:
            prewarmed_worker = await self._acquire()
            await self._release(prewarmed_worker, worker.STATUS_OUTPUT)
            nursery.start_soon(self._expire_idle)

    async def end_idle(self) -> None:
        async with trio.open_nursery() as nursery:
            while self._idle:
                _, process = self._idle.pop()
                nursery.start_soon(process.close)

    async def call(self, run: CapabilityRun, data: bytes) -> RunResult:
        process = await self._acquire()
        status = b""
        run.folder = process.folder
        try:
            with self.shared.guests.watch(run.visit, process.pid):
                status, payload = await process.call(
                    str(run.spec.target), data, run.limits.output_bytes_max, run.log.errors.write
                )
        except WorkerEnded as error:
            return make_exit_failure(error.ended, "", run.limits)
        finally:
            await self._release(process, status)
        return decode_reply(status, payload, run.limits)

    async def call_several(
        self, run: CapabilityRun, items: Sequence[bytes]
    ) -> list[RunResult] | None:
        if not (items := run.fit(items)):
            return []
        process = await self._acquire()
        replies = []
        try:
            with self.shared.guests.watch(run.visit, process.pid):
                replies = await process.call_several(
                    str(run.spec.target), items, run.limits.output_bytes_max, run.log.errors.write
                )
        except WorkerEnded:
            return []
        finally:
            last_status = replies[-1][0] if replies else b""
            await self._release(process, last_status)
        return [decode_reply(*reply, run.limits) for reply in replies]

    async def _acquire(self) -> WorkerProcess:
        """Take the most recently used idle worker, so that the others expire, or start one.

        A run with GPUs gets a new worker: a process chooses its devices once, and keeps their
        memory.
        """
        if self._idle and not ASSIGNED_GPUS.get():
            _, process = self._idle.pop()
            return process
        generation = self.shared.generation
        process = await self.shared.start_process(None, self.bounds_addresses)
        self._generations[process] = generation
        return process

    async def _release(self, process: WorkerProcess, status: bytes) -> None:
        is_reusable = (
            self._generations[process] == self.shared.generation and not ASSIGNED_GPUS.get()
        )
        if status in worker.REUSABLE_STATUSES and is_reusable and await process.empty_folder():
            self._idle.append((trio.current_time(), process))
        else:
            await process.close()

    async def _expire_idle(self) -> None:
        while True:
            await await_beat(IDLE_SECONDS_MAX / 4)
            oldest_s = trio.current_time() - IDLE_SECONDS_MAX
            while len(self._idle) > self.shared.kept:
                idle_since_s, process = self._idle[0]
                if idle_since_s >= oldest_s:
                    break
                del self._idle[0]
                await process.close()
