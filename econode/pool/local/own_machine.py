"""Runs calls in processes of the buyer's own machine, which cost no credits and need no checks.

A call is one run of an Executor's function. Besides taking calls of its own, this machine checks
sellers by running some of their calls again, in a process that imitates a seller's sandbox.
"""

import os
import pickle
import shutil
import threading
import time
from collections.abc import Callable
from concurrent.futures.process import BrokenProcessPool
from contextlib import suppress
from functools import partial
from math import inf
from pathlib import Path
from typing import Any

from econode.errors import FunctionFailed
from econode.formats.file_list import decode_with_files
from econode.machine.numeric_profile import NUMERIC_PROFILE, list_missing_flags
from econode.pool.calls import Call, Context, Outcome
from econode.pool.capture.offer import read_entry
from econode.pool.local import check_worker
from econode.pool.local.starters import Child, start_interpreter
from econode.pool.local.worker_loop import HAS_SHOWN
from econode.runtime.function_call import locate
from econode.runtime.output import Event

EXIT_SECONDS_MAX = 30.0
"""How long an exiting process may take for its threads and exit handlers."""

Listen = Callable[[Event], None]


class ProcessBroke(FunctionFailed, BrokenProcessPool):
    """Raised if a worker process has died or its initializer has failed. Other calls continue."""


class _Process:
    """One worker process, which `start` launches at the first request."""

    def __init__(self, start: Callable[[], Child]) -> None:
        self._start, self._lock = start, threading.Lock()
        self._child: Child | None = None
        self._is_stopped = False
        self.requests = 0
        """The number of requests that the current process has received."""

    def ask(self, request: tuple[Any, ...], listen: Listen) -> tuple[bytes, list[Path]]:
        """Send a request, and pass the call's output to `listen`. Raises FunctionFailed.

        Returns the body of the call's result, and the files that the result names.
        """
        child = self._get_child()
        self.requests += 1
        try:
            child.channel.send(request)
            while (reply := child.channel.recv())[0] not in ("done", "short", "broken"):
                if reply == HAS_SHOWN:
                    child.channel.send(True)
                else:
                    listen(reply)
        except (OSError, EOFError, pickle.UnpicklingError):
            code = self.close()
            how = f"signal {-code}" if code < 0 else f"exit code {code}"
            raise ProcessBroke(
                f"the function ended its process on this machine, by {how}"
            ) from None
        except BaseException:  # else the next call would read this call's reply
            child.kill()
            self.close()
            raise
        if reply[0] == "done":
            return reply[1], reply[2]
        self.close()
        if reply[0] == "short":
            raise FunctionFailed(f"the function ran out of {reply[1]} on this machine")
        raise ProcessBroke(f"the initializer failed on this machine:\n{reply[1].rstrip()}")

    def _get_child(self) -> Child:
        with self._lock:
            if self._is_stopped:
                raise FunctionFailed("the Executor was stopped")
            self._child = self._child or self._start()
            return self._child

    def kill(self, *, for_good: bool = False) -> None:
        """Kill the process, which ends the running call. Called from another thread. With
        `for_good`, no new process is started afterwards."""
        with self._lock:
            self._is_stopped |= for_good
            if self._child is not None:
                self._child.kill()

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
            self._child, self.requests = None, 0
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
        self._folder, self._listen = scratch.resolve() / os.urandom(8).hex(), listen
        self._profile = {} if list_missing_flags() else dict(NUMERIC_PROFILE)
        variables = {**os.environ, **self._profile}
        self._checking = _Process(partial(start_interpreter, check_worker.work, variables))
        self._pooled, self._calls_max = start and _Process(start), calls_max
        self._context: Context | None = None
        self._lock = threading.Lock()
        self._running: tuple[Call, _Process] | None = None
        self._needless_s: float | None = None
        self._has_dropped = False

    def run(self, call: Call, listen: Listen | None = None) -> Outcome:
        """Run a call as a process pool does. Raises FunctionFailed if the process dies, a resource
        runs out, or a shared file has changed."""
        assert self._pooled is not None
        assert call.own is not None
        copies = {str(locate(file)): str(copy.get()) for file, copy in call.copies.items()}
        own = call.own._replace(shared=call.own.shared | copies)
        is_known = self._pooled.requests and call.context is self._context
        self._context = call.context
        request = own, None if is_known else call.context, _list_protected(call, own.shared)
        try:
            return Outcome(*self._ask(self._pooled, call, request, listen or self._listen))
        finally:
            if self._pooled.requests == self._calls_max:
                self._pooled.close()

    def check(self, call: Call, make_path: Callable[[str], Path]) -> Outcome:
        """Run a call again as a check, in the process that imitates a sandbox.

        Each file that the call returns is moved to `make_path(name)`. The call's printed output is
        dropped. Raises FunctionFailed in the same cases as `run`.
        """
        reads = call.reads
        for name in reads.sent:
            if read_entry(os.path.join(call.context.folder, name)) != reads.listing[name]:
                raise FunctionFailed(f"{name} has changed since it was sent")
        named, arguments = decode_with_files(reads.bare or call.data)
        paths = {**call.paths, **{file: copy.get() for file, copy in call.copies.items()}}
        links = {str(locate(file)): str(paths[file]) for file in named[2:]}
        check = check_worker.Check(
            *(str(paths[call.program.code]), arguments, links, _list_protected(call, links)),
            *(reads.listing, set(reads.sent)),
            call.context._replace(variables=call.context.variables | self._profile),
            self._folder,
        )
        body, files = self._ask(self._checking, call, (check,), lambda _: None)
        moved = {each: shutil.move(each, make_path(each.name)) for each in set(files)}
        return Outcome(body, [Path(moved[each]) for each in files])

    def _ask(
        self, process: _Process, call: Call, request: tuple[Any, ...], listen: Listen
    ) -> tuple[bytes, list[Path]]:
        with self._lock:
            self._running, self._needless_s, self._has_dropped = (call, process), None, False
        try:
            reply = process.ask(request, listen)
        finally:
            with self._lock:
                self._running = None
            if self._has_dropped:
                process.close()
        for copy in call.copies.values():
            if not copy.is_whole():
                raise FunctionFailed(f"a call has changed its read-only copy of {copy.original}")
        return reply

    def drop_needless(self, after_s: float) -> None:
        """Kill the local run if a seller finished the same call at least `after_s` seconds ago.
        Called from another thread."""
        with self._lock:
            if self._running and self._running[0].future.done():
                self._needless_s = self._needless_s or time.monotonic()
                if time.monotonic() >= self._needless_s + after_s:
                    self._has_dropped = True
                    self._running[1].kill()

    def stop(self) -> None:
        """Kill the running call, and start no further one. Called from another thread."""
        for process in filter(None, (self._pooled, self._checking)):
            process.kill(for_good=True)

    def close(self) -> None:
        """Let both processes exit normally."""
        for process in filter(None, (self._pooled, self._checking)):
            process.close()


def _list_protected(call: Call, shared: dict[str, str]) -> set[str]:
    return {*shared.values(), *(str(copy.original) for copy in call.copies.values())}
