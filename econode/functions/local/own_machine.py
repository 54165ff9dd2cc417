"""Runs calls in processes of the buyer's own machine, which cost no credits and need no checks.

A call is one run of an Executor's function. Besides taking calls of its own, this machine checks
sellers by running some of their calls again, in a process that imitates a seller's sandbox.
"""

import os
import pickle
import shutil
import signal
import threading
from collections.abc import Callable
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path
from typing import Any

from econode.errors import FunctionFailed
from econode.formats.file_list import decode_with_files
from econode.functions.calls import CallContext, FunctionCall, FunctionOutcome
from econode.functions.capture.offer_listing import Listed, read_entry
from econode.functions.local import check_worker
from econode.functions.local.process_tree import freeze_descendants, send_signal
from econode.functions.local.starters import Child, start_interpreter
from econode.functions.local.worker_loop import FLUSH_REQUEST, INTERRUPT
from econode.functions.results.large_values import restore_value
from econode.machine.numeric_profile import NUMERIC_PROFILE, list_missing_flags
from econode.runtime.function_call import locate
from econode.runtime.output import Event

EXIT_SECONDS_MAX = 30.0
"""How long an exiting process may take for its threads and exit handlers."""
_FINAL_REPLIES = ("done", "short", "broken", "abandoned")
"""The replies that end a call: it has a result, ran out of a resource, its initializer failed, or
it was interrupted."""

Listen = Callable[[Event], None]


class ProcessBroke(FunctionFailed, BrokenProcessPool):
    """Raised if a worker process has died or its initializer has failed. Other calls continue."""


class LocalRunInterrupted(FunctionFailed):
    """Raised for a run that `OwnWorker.interrupt` has ended, and for a stopped check."""


class _Process:
    """One worker process, which `start` launches at the first request."""

    def __init__(self, start: Callable[[], Child]) -> None:
        self._start = start
        self._lock = threading.Lock()
        self._child: Child | None = None
        self.is_stopped = False
        self.request_count = 0
        """The number of requests that the current process has received."""

    def ask(self, request: tuple[Any, ...], listen: Listen) -> tuple[bytes, list[Path]]:
        """Send a request, and pass the call's output to `listen`. Raises FunctionFailed.

        Returns the body of the call's result, and the files that the result names.
        """
        child = self._ensure_started()
        self.request_count += 1
        try:
            child.channel.send(request)
            while (reply := child.channel.recv())[0] not in _FINAL_REPLIES:
                if reply == FLUSH_REQUEST:
                    child.channel.send(True)
                else:
                    listen(reply)
        except (OSError, EOFError, pickle.UnpicklingError):
            code = self.close()
            cause = f"signal {-code}" if code < 0 else f"exit code {code}"
            raise ProcessBroke(
                f"the function ended its process on this machine, by {cause}"
            ) from None
        except BaseException:  # else the next call would read this call's reply
            child.kill()
            self.close()
            raise
        kind = reply[0]
        if kind == "done":
            return reply[1], reply[2]
        self.close()
        if kind == "abandoned":
            for path in reply[1]:  # they may be half written
                with suppress(OSError):
                    os.unlink(path)
            raise LocalRunInterrupted("the call was abandoned on this machine")
        if kind == "short":
            raise FunctionFailed(f"the function ran out of {reply[1]} on this machine")
        raise ProcessBroke(f"the initializer failed on this machine:\n{reply[1].rstrip()}")

    def _ensure_started(self) -> Child:
        with self._lock:
            if self.is_stopped:
                raise FunctionFailed("the Executor was stopped")
            self._child = self._child or self._start()
            return self._child

    def end_call(
        self,
        signal_number: int,
        may_end: Callable[[], bool] = lambda: True,
        *,
        permanently: bool = False,
    ) -> bool:
        """Send the process a signal, and kill the programs that it has started. Called from another
        thread. With `permanently`, no new process is started. Returns False if there is no process,
        or if `may_end` objects while all are frozen."""
        with self._lock:
            self.is_stopped |= permanently
            if self._child is None:
                return False
            if self._child.poll() is not None:
                return True
            process = {self._child.pid}
            programs: set[int] = set()
            send_signal(process, signal.SIGSTOP)
            try:
                programs = freeze_descendants(self._child.pid)
                if not may_end():
                    return False
                send_signal(programs, signal.SIGKILL)
                send_signal(process, signal_number)
                return True
            finally:
                send_signal(process | programs, signal.SIGCONT)

    def close(self) -> int:
        """Let the process exit normally, or else kill it. Returns its exit code."""
        if (child := self._child) is None:
            return 0
        # Send None to end the process. Closing the channel would not do, since a fork of the
        # program may hold it open.
        with child.channel, suppress(OSError):
            child.channel.send(None)
        code = child.wait(EXIT_SECONDS_MAX)
        with self._lock:
            self._child = None
            self.request_count = 0
        if code is None:
            child.kill()
            code = child.wait(inf)
        return code or 0


class OwnWorker:
    """Runs one call at a time on this machine, in one of two processes.

    `run` uses a process of the pool, which `start` launches and which is replaced after `calls_max`
    calls. `check` uses a process that imitates a sandbox, and keeps its files below `scratch`.
    `listen` gets the calls' output as it comes.
    """

    def __init__(
        self,
        scratch: Path,
        listen: Listen = lambda _: None,
        start: Callable[[], Child] | None = None,
        calls_max: int | None = None,
    ) -> None:
        self._folder = scratch.resolve() / os.urandom(8).hex()
        self._on_output = listen
        self._profile = {} if list_missing_flags() else dict(NUMERIC_PROFILE)
        variables = {**os.environ, **self._profile}
        self._check_process = _Process(partial(start_interpreter, check_worker.work, variables))
        self._pool_process = _Process(start) if start else None
        self._calls_max = calls_max
        self._context: CallContext | None = None
        self._listed: Listed | None = None
        self._lock = threading.Lock()
        self._running: tuple[FunctionCall, _Process] | None = None
        self._was_interrupted = False

    def run(
        self, call: FunctionCall, listen: Listen | None = None, *, seeks_writes: bool = False
    ) -> FunctionOutcome:
        """Run a call as a process pool does. Raises FunctionFailed if the process dies, a resource
        runs out, or a shared file has changed."""
        assert self._pool_process is not None
        assert call.own is not None
        copies = {str(locate(file)): str(copy.get()) for file, copy in call.copies.items()}
        own = call.own._replace(shared=call.own.shared | copies)
        if seeks_writes:
            own = own._replace(seeks_writes=True)
        worker_has_context = self._pool_process.request_count and call.context is self._context
        self._context = call.context
        request = (
            own,
            None if worker_has_context else call.context,
            _list_protected(call, own.shared),
        )
        try:
            return FunctionOutcome(
                *self._run_in_process(self._pool_process, call, request, listen or self._on_output)
            )
        finally:
            if self._pool_process.request_count == self._calls_max:
                self._pool_process.close()

    def check(
        self,
        call: FunctionCall,
        make_path: Callable[[str], Path],
        skew_at_s: float = 0,
        *,
        is_study: bool = False,
    ) -> FunctionOutcome:
        """Run a call again as a check, in the process that imitates a sandbox.

        Each file that the call returns is moved to `make_path(name)`. The call's printed output is
        dropped. Raises FunctionFailed in the same cases as `run`. `CheckRequest` explains
        `skew_at_s`. With `is_study`, the call gets every file that any call of its function has
        missed.
        """
        reads = call.reads
        for name in reads.sent:
            if read_entry(os.path.join(call.context.folder, name)) != reads.listing[name]:
                raise FunctionFailed(f"{name} has changed since it was sent")
        input_files, arguments = decode_with_files(reads.bare or call.data)
        paths = {**call.paths, **{file: copy.get() for file, copy in call.copies.items()}}
        # The input's files are the lock, the function, and then the shared files.
        links = {str(locate(file)): str(paths[file]) for file in input_files[2:]}
        code = input_files[1] if reads.is_uploaded else call.program.code
        worker_has_listing = self._check_process.request_count and reads.listed is self._listed
        self._listed = reads.listed
        # The seller's process may have read these files for an earlier call. Copying all of them
        # is worth it only before a seller is blamed.
        missed = tuple(call.program.missed) if is_study else call.program.first_missed
        earlier = (name for name in missed if Path(call.context.folder, name).is_file())
        check = check_worker.CheckRequest(
            str(paths[code]),
            arguments,
            links,
            _list_protected(call, links),
            None if worker_has_listing else reads.listed,
            reads.sent.union(earlier),
            call.context._replace(variables=call.context.variables | self._profile),
            self._folder,
            skew_at_s,
        )
        try:
            body, files = self._run_in_process(self._check_process, call, (check,), lambda _: None)
        except FunctionFailed as failed:
            if self._check_process.is_stopped:  # that says nothing about the function
                raise LocalRunInterrupted(failed.detail) from None
            raise
        moved = {file: shutil.move(file, make_path(file.name)) for file in set(files)}
        return restore_value(FunctionOutcome(body, [Path(moved[file]) for file in files]))

    def _run_in_process(
        self, process: _Process, call: FunctionCall, request: tuple[Any, ...], listen: Listen
    ) -> tuple[bytes, list[Path]]:
        with self._lock:
            self._running = call, process
            self._was_interrupted = False
        try:
            reply = process.ask(request, listen)
        except ProcessBroke as error:
            with self._lock:
                if self._was_interrupted:
                    raise LocalRunInterrupted(error.detail) from None
            raise
        finally:
            with self._lock:
                self._running = None
            if self._was_interrupted:
                process.close()
        for copy in call.copies.values():
            if not copy.is_intact():
                raise FunctionFailed(f"a call has changed its read-only copy of {copy.original}")
        return reply

    def interrupt(
        self, call: FunctionCall, may_end: Callable[[], bool] = lambda: True, *, kills: bool = False
    ) -> bool:
        """Unwind or kill the run of `call`, which then raises Interrupted. Called from another
        thread. Returns False if no process is running that call, or `may_end` objects."""
        with self._lock:
            if self._running is None:
                return False
            running_call, process = self._running
            if running_call is not call:
                return False
            signal_number = signal.SIGKILL if kills else INTERRUPT
            self._was_interrupted |= process.end_call(signal_number, may_end)
            return self._was_interrupted

    def recycle_check_process(self) -> None:
        """Let the checking process exit, so that the next check gets a new one."""
        self._check_process.close()

    def kill_running_check(self) -> None:
        """Kill a running check. Called from another thread."""
        with self._lock:
            if self._running is not None and self._running[1] is self._check_process:
                self._check_process.end_call(signal.SIGKILL, permanently=True)

    def stop(self) -> None:
        """Kill the running call, and start no further one. Called from another thread."""
        for process in filter(None, (self._pool_process, self._check_process)):
            process.end_call(signal.SIGKILL, permanently=True)

    def close(self) -> None:
        """Let both processes exit normally."""
        for process in filter(None, (self._pool_process, self._check_process)):
            process.close()


def _list_protected(call: FunctionCall, shared: dict[str, str]) -> set[str]:
    return {*shared.values(), *(str(copy.original) for copy in call.copies.values())}
