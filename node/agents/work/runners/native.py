"""Runs buyers' Python functions (the capability `native`) in sandboxes that are kept for reuse.

An input (`econode.runtime.function_call`) names a lock file of packages, the function, and further
files. A turn is one call of the sandbox with several inputs.

No outcome here counts against the capability's health: a buyer can cause each of them at will.
"""

import logging
import os
from collections.abc import Callable, Iterable, Sequence
from contextlib import nullcontext
from dataclasses import dataclass
from functools import partial
from itertools import takewhile
from pathlib import Path
from secrets import token_hex
from typing import NamedTuple, Protocol

import trio

from crdt.facts.resources import Needs
from econode.agents.calling import RunFailed, make_output_failure
from econode.formats.file_list import (
    NamedFile,
    encode_with_files,
    view_with_files,
)
from econode.formats.folder_listing import (
    NAME_PREFIX,
)
from econode.machine.folder_layout import DesiredFiles
from econode.runtime.function_call import NO_GPUS, locate
from econode.runtime.sandbox import TRAILER_BYTES_MAX, parse_folder_trailer
from node.agents.work.context import RunContext
from node.agents.work.items import RunResult
from node.agents.work.runners.base import CapabilityRun, CapabilityRunner, RunnerContext
from node.agents.work.runners.native_inputs import fetch_lock, find_layout, prepare_turn, reject
from node.home.capability import CapabilitySpec
from node.home.folder import NATIVE_NAME
from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.priority import Priority
from node.native.process import LandlockSandbox
from node.native.promise import TARGET
from node.native.sandbox import Bounds, Sandbox, SandboxReply
from node.native.start_queue import StartQueue
from node.sandbox import folders
from node.sandbox.packages.environments import Environments, HeldEnvironment
from node.sandbox.packages.interpreters import Interpreter

logger = logging.getLogger("econode.executor")

WITHDRAWN = "its owner has withdrawn a right that the function had"
IDLE_SECONDS_MAX = 120.0
SPARE_IDLE_MAX = 4
"""The most idle sandboxes that are kept, in addition to one for each worker."""
_SPARE_STARTS = 2
"""The starts at a time beyond one for each CPU. They fill the pauses of the others."""
SUSPENSIONS_FREE, SUSPENSION_SECONDS = 16, 0.5
"""A call is suspended while a file that it opens is fetched from the buyer. It may be suspended
SUSPENSIONS_FREE times, and once more for every SUSPENSION_SECONDS of its run time.

Beyond that it continues on placeholder files, to find all the files it needs, and is then rerun.
"""
SUSPENDED_SECONDS_MAX = 3_600.0
"""A suspended call waits for its file for this long, or for as long as it has run."""


class Containers(Protocol):
    """Makes sandboxes in containers. Two are equal if they give the same rights."""

    def make_sandbox(
        self, path: str, nursery: trio.Nursery, folder: Path, bounds: Bounds
    ) -> Sandbox: ...


class _ReuseKey(NamedTuple):
    """All that must be equal for two calls to share a process."""

    buyer: bytes
    lock: NamedFile
    function: NamedFile
    bounds: Bounds
    interpreter: Interpreter
    containers: Containers | None
    with_credentials: bool


@dataclass(slots=True, eq=False)
class _WarmSandbox:
    key: _ReuseKey
    sandbox: Sandbox
    environment: HeldEnvironment
    may_suspend: bool
    suspensions: int = 0
    last_used_at_s: float = 0.0
    expires_at_s: float = 0.0


def _choose_bounds(run: CapabilityRun, priority: Priority) -> Bounds:
    """The seller's limits, with the memory and the cores that the task needs, if it says so."""
    limits = run.limits
    needs = run.context.terms.needs or Needs()
    return Bounds(
        wall_s=limits.wall_s,
        cpu_s=limits.cpu_s,
        memory_bytes=min(limits.memory_bytes, needs.memory_bytes or limits.memory_bytes),
        output_bytes_max=limits.output_bytes_max,
        processes_max=limits.processes_max,
        files_max=limits.files_max,
        file_bytes_max=limits.file_bytes_max,
        cores=needs.cores or 1,
        programs=run.spec.programs,
        priority=priority,
    )


class Native(CapabilityRunner):
    """The runner of buyers' functions. It caches package environments and idle sandboxes."""

    def __init__(self, shared: RunnerContext) -> None:
        super().__init__(shared)
        folder = shared.folder / NATIVE_NAME
        self._runs_folder = folder / "runs"
        self._idle_max = shared.workers + SPARE_IDLE_MAX
        self._starts = StartQueue((os.cpu_count() or 1) + _SPARE_STARTS)
        self.environments = Environments(folder, shared.environment_bytes_max, self.end_idle)
        self._idle: list[_WarmSandbox] = []
        """The idle sandboxes, the oldest first."""
        self.find_containers: Callable[[bytes], Containers | None] = lambda _buyer: None
        """Gives a buyer's containers; None while this node runs none."""
        self.has_index_grant: Callable[[bytes], bool] = lambda _buyer: False
        """Whether a buyer may use the credentials of this machine's package indexes."""
        self._granted_calls: dict[trio.CancelScope, bytes] = {}
        """The running calls that began with that grant, each with its buyer."""

    def handles(self, spec: CapabilitySpec) -> bool:
        return spec.target == TARGET

    def get_wall_s(self, run: CapabilityRun) -> float:
        return float("inf")  # the sandbox times each call, without the build of its environment

    def counts_for_health(self, result: RunResult) -> bool:
        return False

    async def start(self, specs: Sequence[CapabilitySpec], nursery: trio.Nursery) -> None:
        self._nursery = nursery
        if specs:
            await trio.to_thread.run_sync(folders.remove, self._runs_folder)
            nursery.start_soon(self.environments.run)
            nursery.start_soon(self._expire_idle)

    async def _expire_idle(self) -> None:
        while True:
            await await_beat(IDLE_SECONDS_MAX / 4)
            now_s = trio.current_time()
            while old := next((idle for idle in self._idle if idle.expires_at_s < now_s), None):
                self._idle.remove(old)
                await self._close_sandbox(old)

    async def end_idle(self) -> None:
        """End all idle sandboxes."""
        while self._idle:
            await self._close_sandbox(self._idle.pop(0))

    async def call(self, run: CapabilityRun, data: bytes) -> RunResult:
        return (await self.call_several(run, [data]))[0]

    async def call_several(self, run: CapabilityRun, items: Sequence[bytes]) -> list[RunResult]:
        buyer = run.context.buyer
        if not self.has_index_grant(buyer):
            return await self._call_several(run, items, with_credentials=False)
        with trio.CancelScope() as scope:
            self._granted_calls[scope] = buyer
            try:
                results = await self._call_several(run, items, with_credentials=True)
            finally:
                del self._granted_calls[scope]
            if self.has_index_grant(buyer):
                return results
        return [RunFailed("unreachable", WITHDRAWN, is_passing=True)]

    def end_revoked_calls(self) -> None:
        """End the calls whose buyers have lost the grant of the index."""
        for scope, buyer in self._granted_calls.items():
            if not self.has_index_grant(buyer):
                scope.cancel()

    async def _call_several(
        self, run: CapabilityRun, items: Sequence[bytes], with_credentials: bool
    ) -> list[RunResult]:
        limits = run.limits
        context = run.context
        items = list(takewhile(lambda data: len(data) <= limits.input_bytes_max, items))
        if not items:
            return []
        if context.terms.needs and context.terms.needs.gpus:
            return [reject("NoGpus", f"{NO_GPUS}; submit the task without that need")]
        bounds = _choose_bounds(run, self.shared.guests.priority)
        warm = None
        is_reusable = False
        try:
            (lock, function), calls, sources = await prepare_turn(items, context)
            layout = await find_layout(sources)
            containers = self.find_containers(context.buyer) if bounds.programs else None
            key = _ReuseKey(
                context.buyer,
                lock,
                function,
                bounds,
                run.spec.interpreter,
                containers,
                with_credentials,
            )
            warm = await self._take_idle(key, calls[0], layout)
            if warm is None:
                warm = await self._start_sandbox(key, context)
            await _provide_files(warm, sources, layout, is_direct=context.turn is not None)
            sandbox = warm.sandbox
            with (
                context.turn.measure() if context.turn else nullcontext(),
                self.shared.guests.watch(run.visit, sandbox.pid, lambda: sandbox.memory_bytes),
            ):
                replies = await sandbox.call(calls, run.log.errors.write, context.turn)
            results = [await _encode_result(reply, warm, context) for reply in replies]
            if context.turn is not None and sandbox.suspended_call is not None:
                context.turn.awaits_files = True
                is_reusable = sandbox.is_reusable
            elif sandbox.is_reusable:
                is_reusable = await sandbox.files.tidy()
            return results
        except RunFailed as failed:
            return [failed]
        except OSError as error:
            detail = f"this worker cannot use its sandbox: {error.strerror}"
            return [RunFailed("unreachable", detail, is_passing=True)]
        finally:
            if warm is not None and is_reusable:
                await self._keep_for_reuse(warm, limits.memory_bytes // 2)
            elif warm is not None:
                await self._close_sandbox(warm)

    async def _take_idle(
        self, key: _ReuseKey, call: bytes, layout: DesiredFiles | None
    ) -> _WarmSandbox | None:
        """The sandbox in which this call is suspended, or else one without a call."""
        for suspended in (call, None):
            fitting = (
                idle for idle in self._idle[::-1] if idle.sandbox.suspended_call == suspended
            )
            if warm := next(
                (idle for idle in fitting if idle.key == key and idle.sandbox.is_alive()), None
            ):
                self._idle.remove(warm)
                if suspended is not None:
                    is_fit = warm.sandbox.files.can_resume(layout)
                else:
                    with trio.CancelScope(shield=True):  # nobody else would close the sandbox
                        is_fit = not await warm.sandbox.is_outdated()
                if is_fit:
                    return warm
                await self._close_sandbox(warm)
        return None

    async def _start_sandbox(self, key: _ReuseKey, context: RunContext) -> _WarmSandbox:
        lock = await fetch_lock(key.lock, key.interpreter.python, context)
        function = await context.fetch(key.function)
        buyer_folder = _read_buyers_folder(function)
        executable = key.interpreter.executable
        self.environments.priority = key.bounds.priority
        environment = await self.environments.hold(
            lock, executable, key.buyer, key.with_credentials
        )

        async def start(make: Callable[[Path, Bounds], Sandbox]) -> _WarmSandbox:
            sandbox = make(self._runs_folder / token_hex(8), key.bounds)
            try:
                async with self._starts.admit(context.turn):
                    await sandbox.start(environment.packages, environment.bytecode, executable)
                await trio.to_thread.run_sync(folders.link, function, sandbox.function_path)
            except BaseException:  # a cancelled start must leave no process either
                await sandbox.close()
                raise
            return _WarmSandbox(key, sandbox, environment, may_suspend=bool(buyer_folder))

        try:
            if buyer_folder and key.containers is not None:
                try:
                    return await start(
                        partial(key.containers.make_sandbox, buyer_folder, self._nursery)
                    )
                except RunFailed as failed:
                    logger.warning(
                        "a function runs in the narrower sandbox, since its container failed: %s",
                        failed.detail,
                        extra=about("container_failed"),
                    )
            return await start(LandlockSandbox)
        except BaseException:  # whatever ends the start, nothing of it stays behind
            await self.environments.release(environment)
            raise

    async def _keep_for_reuse(self, warm: _WarmSandbox, bytes_max: int) -> None:
        """Keep a sandbox for reuse; end older ones while idle sandboxes use over `bytes_max`."""
        keep_s = IDLE_SECONDS_MAX
        if warm.sandbox.suspended_call is not None:
            keep_s = max(SUSPENDED_SECONDS_MAX, warm.sandbox.elapsed_s)
        warm.last_used_at_s = trio.current_time()
        warm.expires_at_s = warm.last_used_at_s + keep_s
        self._idle.append(warm)
        while len(self._idle) > self._idle_max or (
            len(self._idle) > 1
            and sum(idle.sandbox.memory_bytes for idle in self._idle) > bytes_max
        ):
            old = min(self._idle[:-1], key=_rank_for_keeping)
            self._idle.remove(old)
            await self._close_sandbox(old)

    async def _close_sandbox(self, warm: _WarmSandbox) -> None:
        await warm.sandbox.close()
        await self.environments.release(warm.environment)


def find_native(runners: Iterable[CapabilityRunner]) -> Native:
    return next(runner for runner in runners if isinstance(runner, Native))


def _rank_for_keeping(warm: _WarmSandbox) -> float:
    """The time of a sandbox's last use, plus the run time that ending it would throw away."""
    is_suspended = warm.sandbox.suspended_call is not None
    return warm.last_used_at_s + (IDLE_SECONDS_MAX + warm.sandbox.elapsed_s if is_suspended else 0)


def _read_buyers_folder(function: Path) -> str:
    with function.open("rb") as file:
        file.seek(max(0, os.fstat(file.fileno()).st_size - TRAILER_BYTES_MAX))
        return parse_folder_trailer(file.read())


async def _provide_files(
    warm: _WarmSandbox,
    sources: dict[NamedFile, Path],
    layout: DesiredFiles | None,
    *,
    is_direct: bool,
) -> None:
    sandbox = warm.sandbox
    if layout is not None and sandbox.suspended_call is not None:
        warm.suspensions += 1
        await sandbox.files.fill(layout)
    else:
        warm.suspensions = 0
        shared = (
            file for file in sources if layout is None or not file.name.startswith(NAME_PREFIX)
        )
        await sandbox.files.share({locate(file): sources[file] for file in shared})
        await sandbox.files.lay_out(layout)
    has_waits_left = warm.suspensions < SUSPENSIONS_FREE + sandbox.elapsed_s / SUSPENSION_SECONDS
    sandbox.files.gate.release(may_hold=is_direct and warm.may_suspend and has_waits_left)


async def _encode_result(
    reply: SandboxReply | RunFailed, warm: _WarmSandbox, context: RunContext
) -> RunResult:
    """Store the files that a call returned, and encode its result with references to them."""
    if isinstance(reply, RunFailed):
        return reply
    result = reply.result
    if reply.names:
        try:
            copies = await trio.to_thread.run_sync(warm.sandbox.files.copy_out, reply.names)
            files = [await context.keep(path) for path in copies]
        except RunFailed as failed:
            return failed
        _, body = view_with_files(result)
        result = encode_with_files(files, body)
    bytes_max = warm.key.bounds.output_bytes_max
    if len(result) <= bytes_max:
        return result
    return make_output_failure(len(result), bytes_max)
