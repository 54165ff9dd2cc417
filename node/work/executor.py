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
import signal
from collections.abc import Iterable, Sequence
from dataclasses import asdict, dataclass, field, fields
from pathlib import Path
from secrets import token_hex

import httpx
import trio

import node
from econode.serving import FAILURE_HEADER, TASK_HEADER
from identity.errors import EconodeError
from node.home.capability import CapabilitySpec, InvalidCapability
from node.home.config import Config
from node.machine import open_files
from node.machine.programs import resolve_program
from node.scripts.forms import compute_sold_s, refuse_unpaid
from node.text.causes import name_cause
from node.text.json_text import can_be_seen
from node.work import worker
from node.work.health import Health
from node.work.pace import Pace
from node.work.worker_process import OutputFlood, WorkerEnded, WorkerProcess, remove_tree
from protocols.agents.workload import Load

PROGRESS_NAME = "progress"
"""A run may write how far it is into this file of its working folder: a number of percent."""
_PROGRESS_BYTES_MAX = 16
DETAIL_CHARS_MAX = worker.DETAIL_BYTES_MAX
# Calls that may wait for a free worker; one more is refused.
WAITING_MAX = 1024
HTTP_CONNECT_S_MAX = 10.0


class ExecutorClosed(EconodeError):
    """The executor stopped before the call was done: the node is ending."""


@dataclass(frozen=True, slots=True)
class Limits:
    """What one call may use. `processes_max` counts above what the user runs already (not root)."""

    wall_s: float = 60.0
    cpu_s: int = 60
    memory_bytes: int = 512 << 20
    output_bytes_max: int = 1 << 20
    input_bytes_max: int = 64 << 20
    processes_max: int = 512
    files_max: int = 256
    file_bytes_max: int = 64 << 20

    def __post_init__(self) -> None:
        for name, value in asdict(self).items():
            if value <= 0:
                raise InvalidCapability(f"limit {name} must be positive, it is {value}")


def read_limits(settings: Config) -> Limits:
    """What config.toml says of them."""
    return Limits(**{each.name: getattr(settings.limits, each.name) for each in fields(Limits)})


class Reason(enum.StrEnum):
    """Why a call has no output."""

    CRASHED = "crashed"  # it raised, exited, was killed by a signal or left processes behind
    TIMEOUT = "timeout"  # wall clock or CPU
    MEMORY = "memory"
    OUTPUT = "output"  # more than output_bytes_max
    UNREACHABLE = "unreachable"  # no such module, program or service
    REFUSED = "refused"  # unknown capability, too large an input, too many waiting, HTTP status


@dataclass(frozen=True, slots=True)
class Completed:
    output: bytes


@dataclass(frozen=True, slots=True)
class Failed:
    """`is_passing`: the fault is the service's, not the input's, so that the same run may work a
    moment later. `rejection`: the fault is the input's; the code is the same on every machine."""

    reason: Reason
    detail: str
    is_passing: bool = field(default=False, compare=False)
    rejection: str | None = field(default=None, compare=False)

    def __post_init__(self) -> None:
        # It is user code's text, and somebody's terminal shows it.
        text = "".join(c if can_be_seen(c) else " " for c in self.detail[:DETAIL_CHARS_MAX])
        object.__setattr__(self, "detail", text.strip())


Outcome = Completed | Failed

_FAILURES = {
    worker.STATUS_RAISED: Reason.CRASHED,
    worker.STATUS_UNREACHABLE: Reason.UNREACHABLE,
    worker.STATUS_MEMORY: Reason.MEMORY,
    worker.STATUS_FLOOD: Reason.OUTPUT,
    worker.STATUS_STRAYS: Reason.CRASHED,
}
_PASSING_SIGNALS = (signal.SIGKILL, signal.SIGTERM, signal.SIGINT, signal.SIGHUP)
"""Come from outside, as a rule: an operator, or a machine without memory."""
_PASSING_STATUSES = (429, 502, 503, 504)
_SOUND = (worker.STATUS_OUTPUT, worker.STATUS_RAISED, worker.STATUS_UNREACHABLE)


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
        """Of capabilities that other programs lend: the work is theirs."""
        self._scratch = scratch.absolute()
        self._folder = (folder or Path.cwd()).absolute()
        self.health = Health(self._specs.values(), self._folder)
        self._pace = Pace()
        self._idle: list[WorkerProcess] = []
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
            verify=self._calls_https(),  # certificates take 30 ms to read
        ) as client:
            try:
                if any(spec.kind == "python" for spec in self._specs.values()):
                    for _ in range(self._workers):
                        self._idle.append(await self._start())
                self._client = client
                task_status.started()
                await self.health.run()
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
        async with trio.open_nursery() as nursery:
            for process in self._idle:
                nursery.start_soon(process.close)
        self._idle.clear()

    def _clear_scratch(self) -> None:
        self._scratch.mkdir(mode=0o700, parents=True, exist_ok=True)
        for left in self._scratch.iterdir():
            remove_tree(left)

    def lend(self, spec: CapabilitySpec, jobs: int) -> None:
        """From now on run this HTTP service, too, or instead of the one with that id; at most
        `jobs` of its calls at a time."""
        self._specs[spec.id] = spec
        self._lent_slots[spec.id] = trio.CapacityLimiter(jobs)
        self.health.add(spec)

    def list_specs(self) -> list[CapabilitySpec]:
        """The node's own capabilities, and those that are lent."""
        return list(self._specs.values())

    def take_back(self, capability_id: bytes) -> None:
        """Refuse calls of what was lent."""
        if self._lent_slots.pop(capability_id, None) is not None:
            del self._specs[capability_id]
            self.health.remove(capability_id)
            self._pace.forget(capability_id)

    def get_load(self, capability_id: bytes) -> Load:
        """What the workers of a capability hold, and how long its last runs took."""
        pool = self._lent_slots.get(capability_id, self._slots)
        return self._pace.get_load(capability_id, pool, self._limits.input_bytes_max)

    def read_progress(self, name: bytes) -> int:
        """How far the run by this name says it is, in ppm; 0 when it says nothing readable."""
        folder = self._folders.get(name)
        if folder is None:
            return 0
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
        self, capability_id: bytes, data: bytes, name: bytes | None = None, lease_ms: int = 0
    ) -> Outcome:
        """Run one capability on `data` when a worker is free. The wait does not count as time.
        While it runs, `name` finds its progress. `lease_ms` is what its task names: it buys fuel.

        Cancelling kills the run. Raises ExecutorClosed when `run` does not run (any more).
        """
        spec = self._specs.get(capability_id)
        if spec is None:
            return Failed(Reason.REFUSED, f"no capability {capability_id.hex()[:64]} here")
        if len(data) > self._limits.input_bytes_max:
            return Failed(
                Reason.REFUSED,
                f"input of {len(data)} bytes, at most {self._limits.input_bytes_max}",
            )
        if isinstance(spec.target, str) and (unpaid := refuse_unpaid(spec.target, data, lease_ms)):
            return Completed(unpaid)
        slots = self._lent_slots.get(capability_id, self._slots)
        if slots.statistics().tasks_waiting >= WAITING_MAX:
            return Failed(Reason.REFUSED, f"{WAITING_MAX} calls are waiting already")
        if self._client is None:
            raise ExecutorClosed("the executor is not running")
        wall_s = self._limits.wall_s + compute_sold_s(spec.target, lease_ms)
        scope = trio.CancelScope()
        self._calls.add(scope)
        try:
            with scope, self._pace.hold(capability_id, slots) as run:
                async with slots:
                    await open_files.wait_for_room()
                    run.began_s = trio.current_time()
                    outcome = await self._execute_in_time(spec, data, self._client, name, wall_s)
                    if isinstance(outcome, Completed):
                        self._pace.note_result(run)
                    self.health.note(
                        capability_id, outcome if isinstance(outcome, Failed) else None
                    )
                    return outcome
        finally:
            self._folders.pop(name or b"", None)
            self._calls.remove(scope)
            if not self._calls:
                self._last_call_ended.set()
        raise ExecutorClosed("the executor stopped during the call")

    async def _execute_in_time(
        self,
        spec: CapabilitySpec,
        data: bytes,
        client: httpx.AsyncClient,
        name: bytes | None,
        wall_s: float,
    ) -> Outcome:
        with trio.move_on_after(wall_s):
            try:
                if isinstance(spec.target, tuple):
                    return await self._run_command(spec.target, data, name)
                if spec.kind == "python":
                    return await self._run_python(spec.target, data, name)
                return await self._run_http(client, spec.target, data, name)
            # No process could be started (files, memory, a bad program), or a name is no host's.
            except (OSError, UnicodeError) as error:
                return Failed(Reason.UNREACHABLE, f"cannot start: {error}", True)
        return Failed(Reason.TIMEOUT, f"longer than {wall_s} s")

    async def _start(self, argv: Sequence[str] | None = None) -> WorkerProcess:
        project = str(Path(node.__file__).parent.parent)
        return await WorkerProcess.start(
            self._scratch / token_hex(8),
            asdict(self._limits),
            argv=argv,
            sys_path=(project, str(self._folder)),
        )

    def _note_folder(self, process: WorkerProcess, name: bytes | None) -> None:
        if name is not None:
            self._folders[name] = process.folder

    async def _run_python(self, target: str, data: bytes, name: bytes | None) -> Outcome:
        process = self._idle.pop() if self._idle else await self._start()
        self._note_folder(process, name)
        sound = False
        try:
            status, payload = await process.call(target, data, self._limits.output_bytes_max)
            if status in _SOUND:
                sound = await process.empty_folder()
        except WorkerEnded as error:
            return self._ended(error.ended.code, error.ended.describe())
        finally:
            if sound and self._client is not None:
                self._idle.append(process)
            else:
                await process.close()
        if status == worker.STATUS_OUTPUT:
            return Completed(payload)
        reason = _FAILURES.get(status, Reason.CRASHED)
        is_passing = reason is Reason.UNREACHABLE
        return Failed(reason, payload.decode(errors="replace"), is_passing)

    async def _run_command(
        self, target: tuple[str, ...], data: bytes, name: bytes | None
    ) -> Outcome:
        program, *arguments = target
        program = resolve_program(program, self._folder)
        if shutil.which(program) is None:
            return Failed(Reason.UNREACHABLE, f"no program {program}", True)
        arguments = [argument.replace("{folder}", str(self._folder)) for argument in arguments]
        process = await self._start([program, *arguments])
        self._note_folder(process, name)
        try:
            output, complaint, ended = await process.command(data, self._limits.output_bytes_max)
        except OutputFlood as error:
            return Failed(Reason.OUTPUT, str(error))
        finally:
            await process.close()
        if ended.code != 0:
            return self._ended(ended.code, f"{ended.describe()} {complaint[-512:]}")
        if ended.strays:
            return Failed(Reason.CRASHED, "left a child process running")
        return Completed(output)

    def _ended(self, code: int | None, detail: str) -> Failed:
        if code == -worker.CPU_SIGNAL:
            return Failed(Reason.TIMEOUT, f"used more than {self._limits.cpu_s} s of CPU")
        is_passing = code is None or -code in _PASSING_SIGNALS
        return Failed(Reason.CRASHED, detail, is_passing)

    async def _run_http(
        self, client: httpx.AsyncClient, url: str, data: bytes, name: bytes | None
    ) -> Outcome:
        output = bytearray()
        headers = {"accept-encoding": "identity", "content-type": "application/octet-stream"}
        headers |= {TASK_HEADER: name.hex()} if name else {}
        try:
            async with client.stream("POST", url, content=data, headers=headers) as response:
                if not response.is_success:
                    return _read_refusal(response)
                if response.headers.get("content-encoding", "identity") != "identity":
                    return Failed(Reason.REFUSED, "the service compressed its answer")
                with trio.CancelScope() as enough:
                    async for chunk in response.aiter_raw():
                        output.extend(chunk)
                        if len(output) > self._limits.output_bytes_max:
                            # Leaving the loop would strand httpx's inner generators; a cancelled
                            # read unwinds them.
                            enough.cancel()
                if enough.cancelled_caught:
                    return Failed(Reason.OUTPUT, f"more than {self._limits.output_bytes_max} bytes")
        except httpx.TimeoutException as error:
            is_passing = isinstance(error, httpx.ConnectTimeout)
            return Failed(Reason.TIMEOUT, f"{type(error).__name__}: {error}", is_passing)
        except httpx.TransportError as error:
            return Failed(Reason.UNREACHABLE, name_cause(error), True)
        return Completed(bytes(output))


def _read_refusal(response: httpx.Response) -> Failed:
    """A service may say in a word why there is no result (see `econode.serving`)."""
    said, status = response.headers.get(FAILURE_HEADER, ""), response.status_code
    reason = Reason(said) if said in set(Reason) else Reason.REFUSED
    return Failed(reason, f"the service answered {status}", status in _PASSING_STATUSES)
