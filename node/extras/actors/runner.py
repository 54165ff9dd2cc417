"""Runs the methods of actors (stateful programs) in worker processes: one process for each deployed
program, while it has messages to handle.

When a worker dies or hangs, it is not known which message caused that. Each suspect message then
runs again in a process of its own, and fails only if that process dies or hangs too.
"""

import sys
from collections.abc import Callable
from contextlib import suppress
from dataclasses import asdict, dataclass, field
from functools import partial
from itertools import count
from pathlib import Path
from secrets import token_hex

import msgspec
import trio

import node
from node.agents.work.executor import CallLimits
from node.agents.work.worker_process import WorkerEnded, WorkerProcess
from node.extras.actors import pipe
from node.network.links.framing import FrameSplitter, FrameViolation
from protocols.extras.actors.records import ActorRun, Effect, Letter

IDLE_S = 60.0
GRACE_S = 3.0
"""How long a method may overrun its time limit before its worker process is killed. The delay lets
the worker cancel the method by itself, which works if the method is awaiting.
"""
LOOK_S = 1.0
ALONE_MAX = 2
_MAIN = (
    "import sys; sys.path.insert(0, sys.argv[1]); sys.path.append(sys.argv[2])\n"
    "from node.extras.actors.worker import ActorWorker; ActorWorker(float(sys.argv[3])).serve()"
)

Replied = Callable[[bool, bytes], None]
"""Callback for a call's outcome: whether it succeeded, and the reply or the error."""
AskOther = Callable[[ActorRun, Letter, Replied], None]
"""Calls another actor on behalf of a running method."""


@dataclass(slots=True)
class ActorJob:
    run: ActorRun
    programs: dict[bytes, bytes]
    then: Callable[[Effect], None]
    began_at: float = 0.0


@dataclass(slots=True, eq=False)
class _Shift:
    """One worker process that runs actors' methods, from its start to its exit."""

    is_alone: bool
    jobs: dict[int, ActorJob] = field(default_factory=dict)
    programs: set[bytes] = field(default_factory=set)
    unsent: list[bytes] = field(default_factory=list)
    news: trio.Event = field(default_factory=trio.Event)
    used_at: float = 0.0
    end: str = ""
    """How the process ended, if it did so by itself."""
    idle: WorkerProcess | None = None
    """The worker process, while its writer task is idle, so that `flush` can write to it directly.
    None while that task is writing.
    """

    def flush(self) -> None:
        if self.idle is not None:
            rest = self.idle.send_now(b"".join(self.unsent))
            self.unsent = [rest] if rest else []
        if self.unsent:
            self.news.set()

    def reply(self, number: int, is_done: bool, value: bytes) -> None:
        self.unsent.append(pipe.frame(pipe.NestedCallReply(number, is_done, value)))


class ActorRunner:
    """Starts worker processes, and passes them the method calls that actors (stateful programs)
    must handle.

    The workers end with `nursery`. Jobs and replies are sent to them at the next `flush`. When a
    worker's messages arrive, the runner calls `ask_other` for each call to another actor and
    `ActorJob.then` for each finished job, and then `on_told` once.
    """

    def __init__(
        self,
        nursery: trio.Nursery,
        limits: CallLimits,
        scratch: Path,
        ask_other: AskOther,
        on_told: Callable[[], None],
    ) -> None:
        self._nursery = nursery
        self._limits = limits
        self._scratch = scratch
        self._ask_other = ask_other
        self._on_told = on_told
        self._shifts: dict[tuple[bytes, str], _Shift] = {}
        self._working: set[_Shift] = set()
        self._alone = trio.CapacityLimiter(ALONE_MAX)
        self._numbers = count()

    def start(self, job: ActorJob) -> None:
        name = (job.run.actor.owner, job.run.actor.name)
        if name not in self._shifts:
            self._shifts[name] = _Shift(is_alone=False)
            self._nursery.start_soon(self._run_shared, name)
        self._give(self._shifts[name], job)

    def flush(self) -> None:
        for shift in self._working:
            if shift.unsent:
                shift.flush()

    async def run_alone(self, job: ActorJob) -> None:
        async with self._alone:
            shift = _Shift(is_alone=True)
            self._give(shift, job)
            await self._run(shift)
        if shift.jobs:
            self._fail(shift, job)
        self._on_told()

    async def _run_shared(self, name: tuple[bytes, str]) -> None:
        shift = self._shifts[name]
        await self._run(shift)
        del self._shifts[name]
        for job in shift.jobs.values():
            if not shift.end and not self._is_late(job):
                self.start(job)
            elif not shift.end and len(shift.jobs) == 1:
                self._fail(shift, job)
            else:
                self._nursery.start_soon(self.run_alone, job)
        self._on_told()

    def _fail(self, shift: _Shift, job: ActorJob) -> None:
        ended = f"its process ended: {shift.end}".encode()
        job.then(Effect("failed", ended if shift.end else pipe.tell_late(self._limits.wall_s)))

    def _give(self, shift: _Shift, job: ActorJob) -> None:
        number = next(self._numbers)
        shift.jobs[number] = job
        shift.used_at = job.began_at = trio.current_time()
        lacking = {id_: text for id_, text in job.programs.items() if id_ not in shift.programs}
        shift.programs.update(lacking)
        shift.unsent.append(pipe.frame(pipe.StartTurn(number, job.run, lacking)))

    def _is_late(self, job: ActorJob) -> bool:
        return trio.current_time() - job.began_at > self._limits.wall_s + GRACE_S

    async def _run(self, shift: _Shift) -> None:
        """Start a worker process, and serve it until it is idle, hangs or exits."""
        folders = (str(Path(node.__file__).parent.parent), str(self._scratch.parent))
        argv = [sys.executable, "-I", "-c", _MAIN, *folders, str(self._limits.wall_s)]
        limits = {**asdict(self._limits), "cpu_s": 1 << 30}  # no CPU limit: it would span messages
        try:
            process = await WorkerProcess.start(self._scratch / token_hex(8), limits, argv=argv)
        except OSError as error:
            while shift.jobs:
                _, job = shift.jobs.popitem()
                job.then(Effect("unavailable", f"no process can be started: {error}".encode()))
            return
        self._working.add(shift)
        try:
            async with trio.open_nursery() as nursery:
                nursery.start_soon(self._write, shift, process)
                nursery.start_soon(self._read, shift, process, nursery)
                while not self._is_over(shift):
                    await trio.sleep(LOOK_S)
                nursery.cancel_scope.cancel()
        finally:
            self._working.remove(shift)
            await process.close()

    def _is_over(self, shift: _Shift) -> bool:
        oldest = next(iter(shift.jobs.values()), None)
        if oldest:
            return self._is_late(oldest)
        return trio.current_time() - shift.used_at > IDLE_S

    async def _write(self, shift: _Shift, process: WorkerProcess) -> None:
        with suppress(trio.BrokenResourceError):  # `_read` reports why the pipe broke
            while True:
                while not shift.unsent:
                    shift.idle = process
                    shift.news = trio.Event()
                    await shift.news.wait()
                data = b"".join(shift.unsent)
                shift.unsent = []
                shift.idle = None
                await process.send(data)

    async def _read(self, shift: _Shift, process: WorkerProcess, nursery: trio.Nursery) -> None:
        splitter = FrameSplitter()
        try:
            while shift.jobs or not shift.is_alone:
                for told in map(pipe.read_of_worker, splitter.feed(await process.receive())):
                    if isinstance(told, pipe.ActorCallRequest):
                        self._answer(shift, told)
                    elif job := shift.jobs.pop(told.number, None):
                        job.then(told.effect)
                self._on_told()
        except (WorkerEnded, FrameViolation, msgspec.DecodeError, ValueError) as error:
            shift.end = str(error)
        nursery.cancel_scope.cancel()

    def _answer(self, shift: _Shift, ask: pipe.ActorCallRequest) -> None:
        if job := shift.jobs.get(ask.run):
            self._ask_other(job.run, ask.letter, partial(shift.reply, ask.number))
        else:
            shift.reply(ask.number, False, b"the method that made this call has ended")
        if shift.unsent:  # the call was refused at once: send the reply
            shift.flush()
