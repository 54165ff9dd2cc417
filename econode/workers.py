"""Runs a function that serves tasks in a pool of processes, and replaces processes that crash or
hang.

Needs only the standard library.
"""

import os
import signal
import sys
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from multiprocessing import get_context, parent_process
from multiprocessing.connection import Connection, wait
from pathlib import Path
from queue import LifoQueue
from typing import Any

from econode import rlimits
from econode.calling import classify_exit, fail_in_time, name_limit, prepare
from econode.runs import Control, get_control
from econode.serving import (
    CannotServe,
    RunFailed,
    attempt,
    load,
    name_capability,
    read_specification,
    takes_text,
)

START_SECONDS_MAX = 300.0
"""The time that a worker has to import the function, which may load a large model."""
END_SECONDS = 2.0
_WAIT_SECONDS_MAX = 3_600.0
"""The longest single wait for a worker, because poll(2) rejects timeouts above 24 days."""
_PIPE_BYTES_MAX = 1 << 16
_COMMAND_PACKAGES = frozenset({"node", "identity", "crdt", "protocols", "devnet"})
_SPAWN = get_context("spawn")  # a fork of a process with threads may hang


@dataclass(frozen=True, slots=True)
class Described:
    """Facts about a Python function that a worker process has loaded: its name, its description and
    whether it takes text. They are used to offer the function to other nodes as paid work."""

    name: str
    specification: str
    takes_text: bool


@dataclass(frozen=True, slots=True)
class _Piece:
    """A piece of the result that a function has yielded."""

    data: bytes


class Workers:
    """A pool of processes that each load the same Python function and run tasks with it.

    Args:
        target: The function, as `module:function`.
        folder: The directory to import the module from.
        jobs: The maximum number of processes.
        seconds_max: The time limit of one run. A run that exceeds it or is cancelled is killed,
            with its child processes.
        limits: Resource limits for each process, with keys from `econode.rlimits.KEYS`.
    """

    def __init__(
        self,
        target: str,
        folder: Path,
        jobs: int,
        seconds_max: float,
        limits: Mapping[str, int] | None = None,
    ) -> None:
        self._limits, self._seconds_max = dict(limits or {}), seconds_max
        self._start = partial(_Worker, target, folder, self._limits)
        self._places: LifoQueue[_Worker | None] = LifoQueue()
        """One slot per job: an idle worker, or None if the worker is yet to be started."""
        for _ in range(jobs):
            self._places.put(None)
        self._jobs = jobs

    def start(self) -> Described:
        """Start the first worker process, and return the name, description and input type of the
        function that it loaded. Raises CannotServe if loading fails."""
        self._places.get()
        worker = None
        try:
            worker = self._start()
            return worker.described
        finally:
            self._places.put(worker)

    def run(self, data: bytes) -> bytes:
        """Run the function on one input as soon as a worker is free. Raises RunFailed."""
        worker = self._places.get()
        kept = None
        try:
            worker = worker or self._start()
            control = get_control()
            with control.stopped_by(worker.kill):
                outcome = worker.run(data, self._seconds_max, control)
            kept = None if control.is_cancelled else worker
        except CannotServe as error:
            raise RunFailed("unreachable", str(error), is_passing=True) from None
        finally:
            if kept is None and worker is not None:
                worker.close()
            self._places.put(kept)
        if isinstance(outcome, bytes):
            return outcome
        if outcome.limit in self._limits:
            outcome.detail = name_limit(outcome.detail, outcome.limit, self._limits[outcome.limit])
        else:
            outcome.limit = None  # the machine's own
        raise outcome

    def close(self) -> None:
        """Stop the idle workers. Busy workers stop when this process exits."""
        for _ in range(self._jobs):
            if self._places.empty():
                return
            worker = self._places.get()
            if worker is not None:
                worker.close(END_SECONDS)


class _Worker:
    """One worker process. The constructor raises CannotServe if the function cannot be loaded."""

    def __init__(self, target: str, folder: Path, limits: dict[str, int]) -> None:
        self._limits = limits
        self._connection, theirs = _SPAWN.Pipe()
        self._errors, their_errors = _SPAWN.Pipe(duplex=False)
        self._progress = _SPAWN.RawValue("i", 0)
        given = (theirs, their_errors, self._progress, target, folder, limits)
        self._process = _SPAWN.Process(target=_work, args=given)
        self._process.start()
        theirs.close()
        their_errors.close()
        os.set_blocking(self._errors.fileno(), False)
        try:
            found = self._receive(START_SECONDS_MAX, Control())
        except RunFailed as failed:
            found = CannotServe(f"{target} cannot be loaded: {failed}")
        if not isinstance(found, Described):
            self.close()
            raise found
        self.described = found

    def run(self, data: bytes, seconds_max: float, control: Control) -> bytes | RunFailed:
        """Run the function on one input and return the outcome.

        Raises RunFailed if the process died or timed out, and so cannot be reused.
        """
        self._pass_errors(Control())  # written between two runs: no business of this one's buyer
        self._progress.value, control.read_progress = 0, lambda: int(self._progress.value)
        try:
            self._connection.send_bytes(data)
        except OSError:
            raise self._explain_end() from None
        outcome: bytes | RunFailed = self._receive(seconds_max, control)
        return outcome

    def _receive(self, seconds_max: float, control: Control) -> Any:
        until = time.monotonic() + seconds_max
        watched = [self._connection, self._errors]
        try:
            while (left_s := until - time.monotonic()) > 0:
                ready = wait(watched, min(left_s, _WAIT_SECONDS_MAX))
                if not self._pass_errors(control):
                    watched = [self._connection]
                if self._connection in ready:
                    received = self._connection.recv()
                    if not isinstance(received, _Piece):
                        return received
                    control.emit(received.data)
        except (EOFError, OSError):
            raise self._explain_end() from None
        raise fail_in_time(seconds_max)

    def _pass_errors(self, control: Control) -> bool:
        """Copy the worker's pending error output to this process's standard error and to the
        running task's log. Returns False once the worker has closed the stream."""
        try:
            data = os.read(self._errors.fileno(), _PIPE_BYTES_MAX)
        except BlockingIOError:
            return True
        control.errors.write(data)
        with suppress(OSError), open(2, "wb", closefd=False) as ours:
            ours.write(data)
        return bool(data)

    def _explain_end(self) -> RunFailed:
        self._process.join(END_SECONDS)
        code = self._process.exitcode or 0
        if code == -signal.SIGXCPU and "cpu_s" in self._limits:
            detail = name_limit(
                "the program used too much CPU time", "cpu_s", self._limits["cpu_s"]
            )
            return RunFailed("timeout", detail, limit="cpu_s")
        how = (
            f"was killed by {rlimits.name_signal(-code)}"
            if code < 0
            else f"ended with exit code {code}"
        )
        return RunFailed("crashed", f"the worker process {how}", rejection=classify_exit(code)[0])

    def kill(self) -> None:
        """Kill the worker process and its children. Safe to call from any thread."""
        assert self._process.pid is not None
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self._process.pid, signal.SIGKILL)
        self._process.kill()

    def close(self, patience_s: float = 0.0) -> None:
        """Stop the worker, allowing it `patience_s` seconds to exit cleanly before it is killed."""
        self._connection.close()
        wait([self._process.sentinel], patience_s)
        self.kill()
        self._process.join(END_SECONDS)
        self._pass_errors(Control())
        self._errors.close()


def _work(
    connection: Connection,
    errors: Connection,
    progress: Any,
    target: str,
    folder: Path,
    limits: dict[str, int],
) -> None:
    """Run the main loop of a worker process: load the function that runs tasks, send its
    description to the parent process, then call it on each input until the parent closes the pipe.
    """
    signal.signal(signal.SIGINT, signal.SIG_IGN)  # Ctrl-C is for the parent, which lets us finish
    os.setsid()
    os.dup2(2, 1)  # what the function prints is no answer of the command
    os.dup2(errors.fileno(), 2)
    errors.close()
    threading.Thread(target=_end_with_parent, daemon=True).start()
    rlimits.limit_process(limits)
    control = Control()
    control.report = partial(setattr, progress, "value")
    control.emit = lambda data: connection.send(_Piece(data))
    _forget_command()
    try:
        function = load(target, folder)
    except CannotServe as error:
        connection.send(error)
        return
    connection.send(
        Described(name_capability(function), read_specification(function), takes_text(function))
    )
    run = prepare(function)
    while True:
        try:
            data = connection.recv_bytes()
        except EOFError:
            return
        if "cpu_s" in limits:
            rlimits.limit_cpu(limits["cpu_s"])
        with control.as_current():
            outcome = attempt(run, data)
        rlimits.flush_errors()
        connection.send(outcome)


def _forget_command() -> None:
    """Remove Econode's server modules from `sys.modules` in a new worker process, which inherits
    them from the `econode` command that started it.

    Otherwise they would shadow a user's module of the same name, such as `node.py`.
    """
    for name in list(sys.modules):
        if name.partition(".")[0] in _COMMAND_PACKAGES:
            del sys.modules[name]


def _end_with_parent() -> None:
    """Kill this worker and its children when the parent process exits, even during a run."""
    parent = parent_process()
    assert parent is not None
    parent.join()
    os.killpg(0, signal.SIGKILL)
