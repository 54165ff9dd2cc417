"""The part of `econode serve --dask` that runs on the workers of a Dask cluster.

Dask cannot stop a running task, so the owner's program runs in processes of its own, as it does
without a cluster: with the same limits, and the same codes for rejected inputs.
"""

import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any, Literal

from distributed import Reschedule, get_worker

from econode.agents.runs import Control
from econode.agents.serving import CannotServe, RunFailed, attempt
from node.agents.offers.commands.program import ServedProgram, open_processes
from node.agents.work.limits import read_limits
from node.home.config import Config

IDLE_SECONDS_MAX = 600.0
"""A program's processes end after this long without a run: the `econode serve` that started them
may have been killed."""
_POLL_SECONDS = 0.2
_REPORT_SECONDS = 1.0
_REPORT_BYTES_MAX = 4_096
_CLOSING_STATUSES = ("closing", "closed", "failed")

Outcome = tuple[bytes | RunFailed, int, bytes]
"""The outcome of a run: its result or failure, the offset at which the retained tail of its
standard error begins, and that tail.
"""


@dataclass(frozen=True, slots=True)
class Recipe:
    """The information that a Dask worker needs to start the owner's program.

    `session` identifies one run of `econode serve`. `targets` names the program and, if there is
    one, the judge that scores results. `settings` holds only the `[limits]` of config.toml, and
    `own` the limits given with `--limit`.
    """

    session: str
    kind: Literal["function", "command"]
    targets: tuple[str, ...]
    folder: Path
    settings: Config
    own: dict[str, Any]


class DaskCall:
    """One run of the program on a buyer's input, as a callable for Dask.

    The input is stored in this object instead of being passed as an argument, because Dask would
    search arguments for references to other tasks, but never looks inside the function.
    """

    def __init__(self, recipe: Recipe, key: str, data: bytes, is_judge: bool = False) -> None:
        self._recipe = recipe
        self._key = key
        self._data = data
        self._is_judge = is_judge

    def __call__(self) -> Outcome:
        worker = get_worker()
        control = Control()
        try:
            with self._watching(worker, control), _use_program(self._recipe, worker) as program:
                run = program.judge if self._is_judge else program.run
                assert run is not None
                with control.as_current():
                    outcome = attempt(run, self._data)
        except CannotServe as error:
            outcome = RunFailed("unreachable", str(error), is_passing=True)
        if control.is_cancelled:
            raise Reschedule  # to another worker, if anybody still wants it
        return outcome, *control.errors.read(0)

    @contextmanager
    def _watching(self, worker: Any, control: Control) -> Iterator[None]:
        """Pass on the run's standard error and progress, and cancel the run when Dask drops it."""
        has_ended = threading.Event()

        def watch() -> None:
            offset = 0
            progress = 0
            reported_at = time.monotonic()
            while not has_ended.wait(_POLL_SECONDS):
                task = worker.state.tasks.get(self._key)
                if (
                    task is None
                    or task.state == "cancelled"
                    or worker.status.name in _CLOSING_STATUSES
                ):
                    control.cancel()
                    return
                if time.monotonic() - reported_at >= _REPORT_SECONDS:
                    start, text = control.errors.read(offset, _REPORT_BYTES_MAX)
                    last_progress = progress
                    progress = control.read_progress()
                    if text or progress != last_progress:
                        worker.log_event(self._recipe.session, (self._key, start, text, progress))
                    offset = start + len(text)
                    reported_at = time.monotonic()

        threading.Thread(target=watch, daemon=True).start()
        try:
            yield
        finally:
            has_ended.set()


class _SharedProgram:
    """The owner's program, as started for one `econode serve` on one Dask worker. A thread stops
    the program once it is no longer needed.
    """

    def __init__(self, recipe: Recipe, worker: Any) -> None:
        self._recipe = recipe
        self._worker = worker
        self._stack = ExitStack()
        self._start_lock = threading.Lock()
        self._program: ServedProgram | None = None
        self.users = 0
        self.needed_until = 0.0

    def start(self) -> ServedProgram:
        """Start the program, unless it is running, and return it. Raises CannotServe."""
        with self._start_lock:
            if self._program is None:
                recipe = self._recipe
                jobs = self._worker.state.nthreads
                folder = recipe.folder if recipe.folder.is_dir() else Path.cwd()
                limits = read_limits(recipe.settings, recipe.own)
                arguments = (recipe.kind, list(recipe.targets), jobs, limits, recipe.own, folder)
                with ExitStack() as stack:
                    self._program = open_processes(stack, *arguments)
                    self._stack = stack.pop_all()
            return self._program

    def end_when_idle(self, program_key: tuple[str, str]) -> None:
        while True:
            time.sleep(_REPORT_SECONDS)
            with _lock:
                is_worker_closing = self._worker.status.name in _CLOSING_STATUSES
                if not self.users and (is_worker_closing or time.monotonic() > self.needed_until):
                    del _started[program_key]
                    break
        self._stack.close()


_started: dict[tuple[str, str], _SharedProgram] = {}
"""The started programs by session and worker address: a process may hold several workers."""
_lock = threading.Lock()


@contextmanager
def _use_program(recipe: Recipe, worker: Any) -> Iterator[ServedProgram]:
    program_key = recipe.session, worker.address
    with _lock:
        if program_key not in _started:
            _started[program_key] = _SharedProgram(recipe, worker)
            threading.Thread(
                target=_started[program_key].end_when_idle, args=[program_key], daemon=True
            ).start()
        started = _started[program_key]
        started.users += 1
    try:
        yield started.start()
    finally:
        with _lock:
            started.users -= 1
            started.needed_until = time.monotonic() + IDLE_SECONDS_MAX


def describe(recipe: Recipe) -> ServedProgram | CannotServe:
    """Start the program on this Dask worker, and return its description, or the error if it cannot
    start. `run` and `judge` are blanked in the description, since they work only here.
    """
    try:
        with _use_program(recipe, get_worker()) as program:
            return replace(program, run=bytes, judge=None)
    except CannotServe as error:
        return error


def end_session(session: str) -> None:
    """Stop the processes that one `econode serve` (a session) started, as soon as they are idle."""
    with _lock:
        for (program_session, _), started in _started.items():
            if program_session == session:
                started.needed_until = 0.0
