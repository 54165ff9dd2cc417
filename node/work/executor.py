"""Capabilities (bytes -> bytes, the user's own code) and the executor that runs them.

A capability is a Python `module:function`, a command (input on stdin, output on stdout, exit
code 0), or the URL of the user's own HTTP service (POST body -> body). Python and commands run
in worker processes (`node/work/worker.py`) with limits, each in its own session and private folder;
whatever they do is an Outcome, never a fault of the node. Limits hold for each process of a
capability; an HTTP service limits itself, only its time and its output are bounded here.

A Python capability that should be verified as `exact` must not depend on the order of a set of
text: it differs from process to process.
"""

import enum
import os
import shutil
import ssl
from bisect import bisect_right
from collections.abc import Awaitable, Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from functools import partial
from itertools import accumulate, takewhile
from pathlib import Path
from secrets import token_hex
from typing import TypeVar

import httpx
import trio

import node
from econode.authorities import make_context
from econode.calling import (
    RunFailed,
    fail_at_limit,
    fail_in_output,
    fail_in_time,
)
from econode.errors import Error
from econode.machine_size import count_cores
from econode.serving import ITEMS_HEADER
from identity.errors import EconodeError
from node.home.capability import CapabilitySpec, InvalidCapability
from node.home.config import Storage
from node.home.folder import NATIVE_NAME
from node.machine import open_files
from node.machine.gpus import GIVEN_GPUS
from node.machine.programs import resolve_program
from node.native.promise import TARGET as NATIVE
from node.scripts.forms import FUELLED, compute_sold_s, refuse_unpaid
from node.scripts.python import ENDED_BY_SANDBOX
from node.text.json_text import can_be_seen
from node.work import worker
from node.work.admission import Admission
from node.work.call_lines import CallLines
from node.work.context import NO_TASK, RunContext
from node.work.file_commands import run_call, run_staged
from node.work.health import Health
from node.work.idle import IdleWorkers
from node.work.items import ItemsRun, Ran, run_items
from node.work.limits import Limits as Limits
from node.work.limits import read_limits as read_limits
from node.work.native_runs import NativeRuns
from node.work.pace import Pace
from node.work.run_logs import RunLog, RunLogs
from node.work.services import call_hosted, call_hosted_several, call_service
from node.work.worker_failures import explain_end, explain_reply, read_reply
from node.work.worker_process import OutputFlood, WorkerEnded, WorkerProcess, remove_tree
from protocols.agents.workload import Load

PROGRESS_NAME = worker.PROGRESS_NAME
"""A run may write how far it is into this file of its working folder: a number of percent."""
_PROGRESS_BYTES_MAX = 16
DETAIL_CHARS_MAX = worker.DETAIL_BYTES_MAX
# Calls that may wait for a free worker; one more is refused.
WAITING_MAX = 1024
HTTP_CONNECT_S_MAX = 10.0
THREADS_PER_CORE = 4
"""The threads per core allowed for in one run's pools: BLAS, OpenMP and the like."""


class ExecutorClosed(EconodeError):
    """The executor stopped before the call was done: the node is ending."""


class Reason(enum.StrEnum):
    """Why a call has no output."""

    CRASHED = "crashed"  # it raised, exited, was killed by a signal or left processes behind
    TIMEOUT = "timeout"  # wall clock or CPU
    MEMORY = "memory"
    OUTPUT = "output"  # more than output_bytes_max
    UNREACHABLE = "unreachable"  # no such module, program or service
    REFUSED = "refused"  # unknown capability, too large an input, too many waiting, HTTP status
    FILE = "file"  # a file of the task cannot be fetched or stored


@dataclass(frozen=True, slots=True)
class Completed:
    """`run_us`: how long the run took, without its wait for a worker."""

    output: bytes
    run_us: int = field(default=0, compare=False)


@dataclass(frozen=True, slots=True)
class Failed:
    """`is_passing`: the fault is the service's, not the input's, so that the same run may work a
    moment later. `rejection`: the input is at fault, and every honest machine gives this code.
    `limit`: the key of [limits] that the run hit."""

    reason: Reason
    detail: str
    is_passing: bool = field(default=False, compare=False)
    rejection: str | None = None
    limit: str | None = field(default=None, compare=False)

    def __post_init__(self) -> None:
        # It is user code's text, and somebody's terminal shows it.
        text = "".join(c if can_be_seen(c) else " " for c in self.detail[:DETAIL_CHARS_MAX])
        object.__setattr__(self, "detail", text.strip())


Outcome = Completed | Failed
Timed = TypeVar("Timed", Completed, ItemsRun)

_ITEM_BYTES = 32
"""More than a request to a worker needs for each of several inputs, and for its head."""
_SOUND = (
    worker.STATUS_OUTPUT,
    worker.STATUS_RAISED,
    worker.STATUS_REJECTED,
    worker.STATUS_UNREACHABLE,
)


@dataclass(frozen=True, slots=True)
class _Run:
    name: bytes | None
    log: RunLog
    limits: Limits
    wall_s: float
    context: RunContext
    told: httpx.Headers = field(default_factory=httpx.Headers)
    """The headers of a hosted program's responses."""


class Executor:
    """Runs capabilities, at most `workers` at a time, others wait in order.

    `scratch` belongs to the executor alone: it is emptied at start. `folder` is the config's
    folder, where the user's modules and programs are found.
    """

    def __init__(
        self,
        specs: Iterable[CapabilitySpec],
        limits: Limits,
        workers: int,
        scratch: Path,
        folder: Path | None = None,
        environment_bytes_max: int = Storage().environment_bytes_max,
    ) -> None:
        if workers < 1:
            raise InvalidCapability(f"workers must be at least 1, it is {workers}")
        self._specs: dict[bytes, CapabilitySpec] = {}
        for spec in specs:
            if spec.id in self._specs:
                raise InvalidCapability(f"capability {spec.name} {spec.version} is named twice")
            self._specs[spec.id] = spec
        self._limits = limits
        self._workers = workers
        self._slots = trio.CapacityLimiter(workers)
        self._lent_slots: dict[bytes, trio.CapacityLimiter] = {}
        self._lines: dict[bytes, CallLines] = {}
        """Of capabilities that other programs lend: the work is theirs."""
        self._lent_limits: dict[bytes, Limits] = {}
        self.logs = RunLogs()
        self._scratch = scratch.absolute()
        self._folder = (folder or Path.cwd()).absolute()
        self.health = Health(self._specs.values(), self._folder)
        self._pace = Pace()
        self.admission = Admission()
        self._idle = IdleWorkers()
        self._native = NativeRuns(self._folder / NATIVE_NAME, environment_bytes_max, workers)
        self._folders: dict[bytes, Path] = {}
        """Working folders of runs that go by a name."""
        self._calls: set[trio.CancelScope] = set()
        self._last_call_ended = trio.Event()
        self._client: httpx.AsyncClient | None = None  # present while `run` runs

    async def run(self, *, task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED) -> None:
        """Own the workers until cancelled; then every process group is dead on return."""
        await trio.to_thread.run_sync(self._clear_scratch)
        async with httpx.AsyncClient(
            trust_env=False,  # a proxy variable must not redirect calls to the user's own service
            follow_redirects=False,
            timeout=httpx.Timeout(None, connect=HTTP_CONNECT_S_MAX),  # wall_s bounds the rest
            limits=httpx.Limits(max_keepalive_connections=0),
            verify=self._calls_https() and _choose_trust(),  # certificates take 30 ms to read
        ) as client:
            try:
                specs = [spec for spec in self._specs.values() if spec.target != NATIVE]
                for is_sandbox in {s.target in FUELLED for s in specs if s.kind == "python"}:
                    self._idle.put(await self._start(is_sandbox=is_sandbox), is_sandbox)
                self._client = client
                task_status.started()
                async with trio.open_nursery() as nursery:
                    nursery.start_soon(self._idle.run)
                    nursery.start_soon(self.health.run)
                    if any(spec.target == NATIVE for spec in self._specs.values()):
                        nursery.start_soon(self._native.run)
            finally:
                self._client = None
                with trio.CancelScope(shield=True):
                    await self._stop()

    def _calls_https(self) -> bool:
        urls = [spec.target for spec in self._specs.values() if spec.kind == "http"]
        return not all(str(url).startswith("http:") for url in urls)

    async def _stop(self) -> None:
        for scope in self._calls:
            scope.cancel()
        if self._calls:
            self._last_call_ended = trio.Event()
            await self._last_call_ended.wait()
        for lines in self._lines.values():
            lines.close()
        self._lines.clear()
        await self._idle.close()
        await self._native.close()

    def _clear_scratch(self) -> None:
        self._scratch.mkdir(mode=0o700, parents=True, exist_ok=True)
        for left in self._scratch.iterdir():
            remove_tree(left)

    def lend(self, spec: CapabilitySpec, jobs: int, limits: Limits | None = None) -> None:
        """From now on run this HTTP service, too, or instead of the one with that id; at most
        `jobs` of its calls at a time. Of its own `limits`, those of time, input and output are
        enforced here."""
        self._lent_limits[spec.id] = limits or self._limits
        if spec.id in self._lines and self._lines[spec.id].url != spec.target:
            self._close_lines(spec.id)
        self._specs[spec.id] = spec
        self._lent_slots.setdefault(spec.id, trio.CapacityLimiter(jobs)).total_tokens = jobs
        self.health.add(spec)

    def list_specs(self) -> list[CapabilitySpec]:
        """The node's own capabilities, and those that are lent."""
        return list(self._specs.values())

    def take_back(self, capability_id: bytes) -> None:
        """Refuse calls of what was lent."""
        if self._lent_slots.pop(capability_id, None) is not None:
            del self._specs[capability_id], self._lent_limits[capability_id]
            self.health.remove(capability_id)
            self._pace.forget(capability_id)
            self._close_lines(capability_id)

    def _close_lines(self, capability_id: bytes) -> None:
        if (lines := self._lines.pop(capability_id, None)) is not None:
            lines.close()

    def get_load(self, capability_id: bytes) -> Load:
        """The runs that a capability's workers hold, and how long its last runs took."""
        pool = self._lent_slots.get(capability_id, self._slots)
        bytes_max = self.get_limits(capability_id).input_bytes_max
        load = self._pace.get_load(capability_id, pool, bytes_max)
        return replace(load, whole=self.admission.resources.amounts, left=self.admission.get_left())

    def keep_workers(self, count: int) -> None:
        """Do not end so many idle workers: work for them is expected."""
        self._idle.kept = max(1, count)

    def get_limits(self, capability_id: bytes) -> Limits:
        """The limits that hold for a run of this capability."""
        return self._lent_limits.get(capability_id, self._limits)

    def read_progress(self, name: bytes) -> int:
        """How far the run by this name says it is, in ppm; 0 when it says nothing readable."""
        folder = self._folders.get(name)
        if folder is None:
            log = self.logs.get(name)
            return 0 if log is None else log.progress_ppm
        try:
            # Whatever the run put there instead of a file must neither block nor lead elsewhere.
            flags = os.O_RDONLY | os.O_NONBLOCK | os.O_NOFOLLOW | os.O_CLOEXEC
            descriptor = os.open(folder / PROGRESS_NAME, flags)
        except OSError:
            return 0
        try:
            percent = float(os.read(descriptor, _PROGRESS_BYTES_MAX))
        except (OSError, ValueError):
            return 0
        finally:
            os.close(descriptor)
        return int(min(max(percent, 0.0), 100.0) * 10_000) if percent == percent else 0

    async def execute(
        self,
        capability_id: bytes,
        data: bytes,
        name: bytes | None = None,
        lease_ms: int = 0,
        context: RunContext = NO_TASK,
    ) -> Outcome:
        """Run one capability on `data` when a worker is free. The wait does not count as time.
        While it runs, `name` finds its progress; `logs` has its standard error, and its failure.
        `lease_ms` is what its task names: it buys fuel.

        Cancelling kills the run. Raises ExecutorClosed when `run` does not run (any more).
        """
        with self.logs.open(name) as log:
            outcome = await self._execute(capability_id, data, name, lease_ms, log, context)
            if isinstance(outcome, Failed):
                log.failure, log.limit = outcome.detail, outcome.limit or ""
            return outcome

    async def execute_items(
        self,
        capability_id: bytes,
        items: Sequence[bytes],
        name: bytes | None = None,
        lease_ms: int = 0,
        context: RunContext = NO_TASK,
    ) -> ItemsRun | Failed:
        """`execute` for each of `items` in turn, on one worker. Limits hold for each item alone.
        Failed: the capability could not be run at all."""
        with self.logs.open(name) as log:
            work = partial(self._execute_items, items, name, lease_ms, log, context)
            outcome = await self._hold_worker(capability_id, work, context)
            if isinstance(outcome, Failed):
                log.failure, log.limit = outcome.detail, outcome.limit or ""
            return outcome

    async def _execute(
        self,
        capability_id: bytes,
        data: bytes,
        name: bytes | None,
        lease_ms: int,
        log: RunLog,
        context: RunContext,
    ) -> Outcome:
        spec = self._specs.get(capability_id)
        if spec is not None and (refusal := self._refuse(spec, data, lease_ms)) is not None:
            return _make_outcome(refusal)

        async def work(spec: CapabilitySpec, client: httpx.AsyncClient) -> Outcome:
            run = self._make_run(spec, name, lease_ms, log, context)
            return _make_outcome(await self._run_one(spec, run, client, data))

        try:
            return await self._hold_worker(capability_id, work, context)
        finally:
            self._folders.pop(name or b"", None)

    async def _execute_items(
        self,
        items: Sequence[bytes],
        name: bytes | None,
        lease_ms: int,
        log: RunLog,
        context: RunContext,
        spec: CapabilitySpec,
        client: httpx.AsyncClient,
    ) -> ItemsRun | Failed:
        run = self._make_run(spec, None if spec.kind != "http" else name, lease_ms, log, context)

        async def run_one(data: bytes) -> Ran:
            refusal = self._refuse(spec, data, lease_ms)
            return await self._run_one(spec, run, client, data) if refusal is None else refusal

        async def run_some(some: Sequence[bytes]) -> list[Ran]:
            if spec.target == NATIVE:
                fit = list(takewhile(lambda data: len(data) <= run.limits.input_bytes_max, some))
                return await self._native.call(fit, run.limits, context, log) if fit else []
            is_python = spec.kind == "python" and spec.target not in FUELLED
            if is_python or (ITEMS_HEADER in run.told and not spec.stages_files):
                return await self._run_several(spec, run, client, some)
            return [await run_one(some[0])]

        try:
            return await run_items(items, run_one, run_some, log)
        except RunFailed as failed:
            return convert_failure(failed)

    def _refuse(self, spec: CapabilitySpec, data: bytes, lease_ms: int) -> Ran | None:
        """The outcome of an input that is not run."""
        limits = self.get_limits(spec.id)
        if len(data) > limits.input_bytes_max:
            what = f"its input is too large: {len(data)} bytes"
            return fail_at_limit("refused", what, "input_bytes_max", limits)
        if isinstance(spec.target, str):
            return refuse_unpaid(spec.target, data, lease_ms) or None
        return None

    def _make_run(
        self,
        spec: CapabilitySpec,
        name: bytes | None,
        lease_ms: int,
        log: RunLog,
        context: RunContext,
    ) -> _Run:
        limits = self.get_limits(spec.id)
        return _Run(
            name, log, limits, limits.wall_s + compute_sold_s(spec.target, lease_ms), context
        )

    async def _hold_worker(
        self,
        capability_id: bytes,
        work: Callable[[CapabilitySpec, httpx.AsyncClient], Awaitable[Timed | Failed]],
        context: RunContext,
    ) -> Timed | Failed:
        """Do `work` once a worker and the task's needs are free, and time it."""
        spec = self._specs.get(capability_id)
        if spec is None:
            return Failed(Reason.REFUSED, f"no capability {capability_id.hex()[:64]} here")
        if refusal := self.admission.find_refusal(capability_id, context):
            return Failed(Reason.REFUSED, refusal)
        slots = self._lent_slots.get(capability_id, self._slots)
        if slots.statistics().tasks_waiting >= WAITING_MAX:
            return Failed(Reason.REFUSED, f"{WAITING_MAX} calls are waiting already")
        if self._client is None:
            raise ExecutorClosed("this node's task runner is not running")
        scope = trio.CancelScope()
        self._calls.add(scope)
        try:
            with scope, self._pace.hold(capability_id, slots) as paced:
                async with self.admission.hold(context.terms.needs), slots:
                    await open_files.wait_for_room()
                    paced.began_s = trio.current_time()
                    outcome = await work(spec, self._client)
                    if isinstance(outcome, Failed):
                        return outcome
                    self._pace.note_result(paced)
                    run_us = round(1e6 * (trio.current_time() - paced.began_s))
                    return replace(outcome, run_us=max(1, run_us))
        finally:
            self._calls.remove(scope)
            if not self._calls:
                self._last_call_ended.set()
        raise ExecutorClosed("this node's task runner stopped during the run")

    def _note_health(self, spec: CapabilitySpec, ran: Ran) -> None:
        if isinstance(ran, bytes):
            self.health.note(spec.id, None)
        elif not (spec.target in FUELLED and ENDED_BY_SANDBOX in ran.detail):
            self.health.note(spec.id, convert_failure(ran))

    async def _run_one(
        self, spec: CapabilitySpec, run: _Run, client: httpx.AsyncClient, data: bytes
    ) -> Ran:
        if spec.target == NATIVE:
            return (await self._native.call([data], run.limits, run.context, run.log))[0]
        ran: Ran = fail_in_time(run.wall_s)
        with trio.move_on_after(run.wall_s) as timer:
            try:
                if spec.stages_files or spec.command:
                    ran = await self._run_files(spec, run, client, data, timer)
                elif isinstance(spec.target, tuple):
                    ran = await self._run_command(spec.target, run, data)
                elif spec.kind == "python":
                    ran = await self._run_python(spec.target, run, data)
                else:
                    ran = await self._run_http(client, spec, run, data)
            except RunFailed as failed:
                if spec.target in FUELLED:
                    failed.rejection = None  # a script's faults stand in its result
                ran = failed
            # No process could be started (files, memory, a bad program), or a name is no host's.
            except (OSError, UnicodeError) as error:
                ran = RunFailed("unreachable", f"cannot start the task's program: {error}", True)
        self._note_health(spec, ran)
        return ran

    async def _run_several(
        self, spec: CapabilitySpec, run: _Run, client: httpx.AsyncClient, items: Sequence[bytes]
    ) -> list[Ran]:
        """The outcomes for the first of `items`, from one call of a worker or a hosted program.
        Empty if that call failed as a whole: each item must then be run alone."""
        limits, target, ran = run.limits, str(spec.target), list[Ran]()
        sizes = accumulate(len(item) + _ITEM_BYTES for item in items)
        room = min(worker.SEVERAL_BYTES, limits.input_bytes_max) - _ITEM_BYTES
        items = items[: bisect_right(list(sizes), room)]
        if not items:
            return ran
        with trio.move_on_after(run.wall_s), suppress(WorkerEnded, OSError):
            if spec.kind == "python":
                ran = await self._run_python_several(target, run, items)
            else:
                given = (items, run.name or b"", limits.output_bytes_max, run.log)
                ran = await call_hosted_several(client, target, *given)
        if ran:
            self._note_health(spec, ran[-1])
        return ran

    async def _run_python_several(
        self, target: str, run: _Run, items: Sequence[bytes]
    ) -> list[Ran]:
        """Raises WorkerEnded."""
        process, replies = self._idle.take(False) or await self._start(), []
        try:
            replies = await process.call_several(
                target, items, run.limits.output_bytes_max, run.log.errors.write
            )
        finally:
            await self._release(process, False, bool(replies) and replies[-1][0] in _SOUND)
        return [read_reply(*reply, run.limits) for reply in replies]

    async def _start(
        self, argv: Sequence[str] | None = None, is_sandbox: bool = False
    ) -> WorkerProcess:
        project = str(Path(node.__file__).parent.parent)
        limits = asdict(self._limits)
        # The kernel counts the threads of the other workers' runs against this one's limit.
        limits["processes_max"] += (self._workers - 1) * THREADS_PER_CORE * count_cores()
        return await WorkerProcess.start(
            self._scratch / token_hex(8),
            limits,
            argv=argv,
            sys_path=(project, str(self._folder)),
            bounds_addresses=is_sandbox,
        )

    def _note_folder(self, process: WorkerProcess, name: bytes | None) -> None:
        if name is not None:
            self._folders[name] = process.folder

    async def _run_python(self, target: str, run: _Run, data: bytes) -> bytes:
        """Raises RunFailed."""
        is_sandbox, limits, status = target in FUELLED, run.limits, b""
        process = self._idle.take(is_sandbox) or await self._start(is_sandbox=is_sandbox)
        self._note_folder(process, run.name)
        try:
            status, payload = await process.call(
                target, data, limits.output_bytes_max, run.log.errors.write
            )
        except WorkerEnded as error:
            raise explain_end(error.ended, "", limits) from None
        finally:
            await self._release(process, is_sandbox, status in _SOUND)
        if status != worker.STATUS_OUTPUT:
            raise explain_reply(status, payload.decode(errors="replace"), limits)
        return payload

    async def _release(self, process: WorkerProcess, is_sandbox: bool, is_sound: bool) -> None:
        """Keep a Python worker for the next call, or end it."""
        is_sound = is_sound and not GIVEN_GPUS.get()  # it would hold on to the GPUs' memory
        if is_sound and await process.empty_folder() and self._client is not None:
            self._idle.put(process, is_sandbox)
        else:
            await process.close()

    async def _run_command(self, target: tuple[str, ...], run: _Run, data: bytes) -> bytes:
        """Raises RunFailed."""
        program, *arguments = target
        program = resolve_program(program, self._folder)
        if shutil.which(program) is None:
            raise RunFailed("unreachable", f"no program {program}", True)
        arguments = [argument.replace("{folder}", str(self._folder)) for argument in arguments]
        process = await self._start([program, *arguments])
        self._note_folder(process, run.name)
        try:
            output, complaint, ended = await process.command(
                data, run.limits.output_bytes_max, run.log.errors.write
            )
        except OutputFlood:
            raise fail_in_output(None, run.limits.output_bytes_max) from None
        finally:
            await process.close()
        if ended.code != 0:
            raise explain_end(ended, complaint, run.limits)
        if ended.strays:
            raise RunFailed("crashed", "left a child process running")
        return output

    async def _run_files(
        self,
        spec: CapabilitySpec,
        run: _Run,
        client: httpx.AsyncClient,
        data: bytes,
        timer: trio.CancelScope,
    ) -> bytes:
        """Raises RunFailed."""
        call = partial(self._run_http, client, spec, run)
        if spec.command is not None:
            start = partial(self._run_command, run=run, data=b"")
            call = partial(run_call, spec.command, self._folder, start)
        if not spec.stages_files:
            return await call(data)
        context = run.context.pausing(timer)
        return await run_staged(call, data, context, self._scratch, run.limits.output_bytes_max)

    async def _run_http(
        self, client: httpx.AsyncClient, spec: CapabilitySpec, run: _Run, data: bytes
    ) -> bytes:
        """Raises RunFailed."""
        url, bytes_max = str(spec.target), run.limits.output_bytes_max
        if run.name and spec.id in self._lent_slots:
            return await call_hosted(client, url, data, run.name, bytes_max, run.log, run.told)
        if (emit := run.context.emit) and spec.id in self._lent_slots:
            lines = self._lines.setdefault(spec.id, CallLines(url))
            if (output := await lines.call(data, bytes_max, emit)) is not None:
                return output
        return await call_service(client, url, data, run.name, bytes_max, emit=emit)


def _choose_trust() -> ssl.SSLContext:
    """Trusts nobody where the owner's authorities cannot be read: each call then fails and says
    so, and the node lives."""
    try:
        return make_context()
    except Error:
        return ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)


def _make_outcome(ran: Ran) -> Outcome:
    return Completed(ran) if isinstance(ran, bytes) else convert_failure(ran)


def convert_failure(failed: RunFailed) -> Failed:
    reason = Reason(failed.reason) if failed.reason in set(Reason) else Reason.REFUSED
    return Failed(reason, failed.detail, failed.is_passing, failed.rejection, failed.limit)
