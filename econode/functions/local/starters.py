"""Starts the processes that run an Executor's calls on the buyer's machine, in one of three ways.

A forked process has all the state of the user's program. It is forked from a template, which is a
process that the program forks at its first submission. Forking the program later, from the
Executor's threads, would copy it in an arbitrary state.

A spawned process runs the top level of the user's script again. A new interpreter has only the code
and variables that are sent with its calls.
"""

import atexit
import multiprocessing
import multiprocessing.process
import os
import signal
import subprocess
import sys
import threading
import time
import warnings
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import partial
from multiprocessing import reduction
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any, NamedTuple

import econode
from econode.functions import termination
from econode.functions.local.own_worker import limit_threads
from econode.runtime.output import OUTPUT

Work = Callable[[Any], None]
"""The function that a new process runs, with its connection to the program."""
_INHERITED_STREAMS: list[Any] = []
"""The inherited streams, kept alive because collecting one would close its descriptor."""
_POLL_SECONDS = 0.002
_POLL_SECONDS_MAX = 32 * _POLL_SECONDS
_LOST_EXIT_CODE = -signal.SIGKILL
"""The exit code that is reported for a worker whose template process has been killed."""


class Child(NamedTuple):
    """A running process. `poll` gives its exit code, or None while it runs."""

    channel: Connection
    poll: Callable[[], int | None]
    kill: Callable[[], None]
    pid: int

    def wait(self, seconds: float) -> int | None:
        deadline_s = time.monotonic() + seconds
        pause_s = _POLL_SECONDS
        while (code := self.poll()) is None and time.monotonic() < deadline_s:
            time.sleep(pause_s)
            pause_s = min(2 * pause_s, _POLL_SECONDS_MAX)
        return code


def start_interpreter(work: Work, variables: Mapping[str, str]) -> Child:
    """Start a new Python interpreter that runs `work`, with `variables` as its environment."""
    root = str(Path(econode.__file__).parent.parent)
    program = (
        f"import sys; sys.path.append({root!r}); from multiprocessing.connection import Connection;"
        " (lambda channel: channel.recv()(channel))(Connection(int(sys.argv.pop())))"
    )
    parent_end, child_end = multiprocessing.Pipe()
    with child_end:
        process = subprocess.Popen(
            [sys.executable, "-P", "-c", program, str(child_end.fileno())],
            stdin=subprocess.DEVNULL,
            pass_fds=[child_end.fileno()],
            env=variables,
        )
    with suppress(ConnectionError):  # the process has ended, which its first call will report
        parent_end.send(work)
    return Child(parent_end, process.poll, process.kill, process.pid)


def _start_unlisted(process: Any) -> None:
    """Start a process, and remove it from multiprocessing's list of children.

    At exit multiprocessing joins the listed processes, possibly before the Executor has told them
    to end.
    """
    process.start()
    vars(multiprocessing.process)["_children"].discard(process)


def start_spawned(context: Any, work: Work) -> Child:
    """Start a process that runs `work`, with a `multiprocessing` context."""
    parent_end, child_end = multiprocessing.Pipe()
    with child_end:
        process = context.Process(target=work, args=(child_end,))
        _start_unlisted(process)
    return Child(parent_end, lambda: process.exitcode, process.kill, process.pid)


class Template:
    """A fork of the program in its current state. On request it forks workers that run `work`."""

    def __init__(self, work: Work) -> None:
        self._channel, child_end = multiprocessing.Pipe()
        self._lock = threading.RLock()
        context = multiprocessing.get_context("fork")
        self._process = context.Process(
            target=_fork_on_request, args=(child_end, self._channel, work)
        )
        with child_end, termination.masking_signals(is_blocked=True), warnings.catch_warnings():
            # The Executor's own threads set this off. With `-W error`, Python 3.15 raises it.
            warnings.filterwarnings("ignore", ".*use of fork", DeprecationWarning)
            _start_unlisted(self._process)

    def start(self) -> Child:
        """Fork a worker from the template. Raises OSError."""
        with self._lock:
            try:
                pid = self._ask("start")
                if isinstance(pid, OSError):
                    raise pid
                channel = Connection(reduction.recv_handle(self._channel))
            except EOFError:
                raise ChildProcessError("the template of the pool's processes has ended") from None
        return Child(
            channel, partial(self._command_worker, "poll", pid), partial(self._kill, pid), pid
        )

    def close(self) -> None:
        """End the template. Call it once its workers have ended."""
        with self._lock, self._channel, suppress(OSError):
            self._channel.send(None)
        self._process.join()

    def _ask(self, *request: Any) -> Any:
        with self._lock:
            self._channel.send(request)
            return self._channel.recv()

    def _command_worker(self, verb: str, pid: int) -> int | None:
        try:
            code: int | None = self._ask(verb, pid)
        except (EOFError, OSError):
            return _LOST_EXIT_CODE
        return code

    def _kill(self, pid: int) -> None:
        self._command_worker("kill", pid)


def _fork_on_request(channel: Connection, parent_end: Connection, work: Work) -> None:
    """The template's loop: start, poll or kill workers as the program requests.

    Only the template reaps its workers, so only it can kill one without the risk that the pid has
    been reused.
    """
    parent_end.close()
    _reset_inherited_state()
    running: dict[int, Any] = {}
    with suppress(EOFError, ConnectionError):
        while request := channel.recv():
            if request[0] == "start":
                running |= _fork(channel, work)
                continue
            verb, pid = request
            if verb == "kill":
                if pid in running:
                    running[pid].kill()
                channel.send(None)
            else:
                code = running[pid].exitcode if pid in running else _LOST_EXIT_CODE
                if code is not None:
                    running.pop(pid, None)
                channel.send(code)
    for process in running.values():  # the program has been killed
        process.kill()


def _fork(channel: Connection, work: Work) -> dict[int, Any]:
    """Fork a worker, and send the program its pid and its connection, or the error.

    The connection is made here, so that no other fork of the program holds the worker's end.
    """

    def begin() -> None:
        channel.close()
        parent_end.close()
        atexit._clear()
        work(child_end)

    try:
        parent_end, child_end = multiprocessing.Pipe()
        with parent_end, child_end:
            process = multiprocessing.get_context("fork").Process(target=begin)
            process.start()
            channel.send(process.pid)
            reduction.send_handle(channel, parent_end.fileno(), os.getppid())
    except OSError as error:
        channel.send(error)
        return {}
    return {process.pid or 0: process}


def _reset_inherited_state() -> None:
    """In the template, drop the exit handlers and streams inherited from the program, and limit
    numeric libraries to one thread. A fork lacks their threads, and OpenMP would wait for those."""
    atexit._clear()
    # If a pool's thread has forked this process, that thread would join itself at the exit.
    if thread_pools := sys.modules.get("concurrent.futures.thread"):
        thread_pools._threads_queues.clear()
    signal.set_wakeup_fd(-1)
    _INHERITED_STREAMS.extend((sys.stdout, sys.stderr))
    OUTPUT.replace_streams()
    limit_threads()
