"""Runs a function that serves tasks in a pool of processes, and replaces processes that crash or
hang.

The pool runs in the seller's own program, outside the node, but starts the same kind of worker
process as a node does (`worker.py`). The module needs only the standard library.
"""

import json
import os
import select
import socket
import subprocess
import sys
import threading
import time
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from queue import LifoQueue
from types import SimpleNamespace

from econode.agents import worker as child
from econode.agents.calling import make_timeout_failure
from econode.agents.runs import Control, get_control
from econode.agents.serving import (
    CannotServe,
    RunFailed,
)
from econode.agents.worker_failures import (
    REPORT_BYTES_MAX,
    decode_reply,
    make_exit_failure,
    parse_exit_report,
)

START_SECONDS_MAX = 300.0
"""The time that a worker has to import the function, which may load a large model."""
EXIT_GRACE_SECONDS = 2.0
_WAIT_SECONDS_MAX = 3_600.0
"""The longest single wait for a worker, because poll(2) rejects timeouts above 24 days."""
_PIPE_BYTES_MAX = 1 << 16


@dataclass(frozen=True, slots=True)
class Described:
    """Facts about a Python function that a worker process has loaded: its name, its specification,
    and how it is called. They are used to offer the function to other nodes as paid work."""

    name: str
    specification: str
    takes_bytes: bool
    is_async: bool


class Workers:
    """A pool of processes that each load the same Python function and run tasks with it.

    Args:
        target: The function, as `module:function`.
        folder: The directory to import the module from.
        jobs: The maximum number of processes.
        seconds_max: The time limit of one run. A run that exceeds it or is cancelled is killed,
            with its child processes. An async function first gets time to end by its cancellation.
        limits: Resource limits for each process, with keys from `econode.agents.rlimits.KEYS`.
    """

    def __init__(
        self,
        target: str,
        folder: Path,
        jobs: int,
        seconds_max: float,
        limits: Mapping[str, int] | None = None,
    ) -> None:
        self._seconds_max = seconds_max
        self._start_worker = partial(_Worker, target, folder, dict(limits or {}))
        self._slots: LifoQueue[_Worker | None] = LifoQueue()
        """One slot per job: an idle worker, or None if the worker is yet to be started."""
        for _ in range(jobs):
            self._slots.put(None)
        self._jobs = jobs

    def start(self) -> Described:
        """Start the first worker process, and return the name, description and input type of the
        function that it loaded. Raises CannotServe if loading fails."""
        self._slots.get()
        worker = None
        try:
            worker = self._start_worker()
            return worker.described
        finally:
            self._slots.put(worker)

    def run(self, data: bytes) -> bytes:
        """Run the function on one input as soon as a worker is free. Raises RunFailed."""
        worker = self._slots.get()
        reusable = None
        try:
            worker = worker or self._start_worker()
            control = get_control()
            if worker.described.is_async:
                outcome = worker.run_async(data, self._seconds_max, control)
                reusable = worker
            else:
                with control.stopped_by(worker.kill):
                    outcome = worker.run(data, self._seconds_max, control)
                reusable = None if control.is_cancelled else worker
        except CannotServe as error:
            raise RunFailed("unreachable", str(error), is_passing=True) from None
        finally:
            if reusable is None and worker is not None:
                worker.close()
            self._slots.put(reusable)
        if isinstance(outcome, bytes):
            return outcome
        raise outcome

    def close(self) -> None:
        """Stop the idle workers. Busy workers stop when this process exits."""
        for _ in range(self._jobs):
            if self._slots.empty():
                return
            worker = self._slots.get()
            if worker is not None:
                worker.close(EXIT_GRACE_SECONDS)


class _Worker:
    """One worker process. The constructor raises CannotServe if the function cannot be loaded."""

    def __init__(self, target: str, folder: Path, limits: dict[str, int]) -> None:
        self._limits = SimpleNamespace(**limits)
        self._unread = bytearray()
        self._is_killed = False
        self._supervisor_socket, child_end = socket.socketpair()
        self._cancels, cancels_end = socket.socketpair()
        # Keep the worker's prints out of our standard output.
        with child_end, cancels_end, open(os.dup(2), "wb") as output:
            main = getattr(sys.modules["__main__"], "__file__", "")
            serve_options = {
                "target": target,
                "folder": folder,
                "main": main,
                "output": output.fileno(),
                "cancels": cancels_end.fileno(),
            }
            config = {"control": child_end.fileno(), "sys_path": sys.path, "limits": limits}
            self._process = process = subprocess.Popen(
                [
                    sys.executable,
                    "-P",
                    child.__file__,
                    json.dumps(config | {"attended": serve_options}, default=str),
                ],
                stdin=subprocess.PIPE,
                stdout=subprocess.PIPE,
                stderr=subprocess.PIPE,
                pass_fds=(child_end.fileno(), output.fileno(), cancels_end.fileno()),
                start_new_session=True,  # Ctrl-C is for this process, which lets the run finish
            )
        pipes = (process.stdin, process.stdout, process.stderr)
        self._requests, self._replies, self._stderr_pipe = filter(None, pipes)
        os.set_blocking(self._stderr_pipe.fileno(), False)
        self._poll = select.poll()
        for pipe in (self._replies, self._stderr_pipe):
            self._poll.register(pipe, select.POLLIN)
        try:
            reply = self._receive(START_SECONDS_MAX, Control())
        except RunFailed as failed:
            reply = RunFailed(failed.reason, f"{target} cannot be loaded: {failed}")
        if isinstance(reply, RunFailed):
            self.close()
            raise CannotServe(reply.detail)
        self.described = Described(*json.loads(reply))

    def run(self, data: bytes, seconds_max: float, control: Control) -> bytes | RunFailed:
        """Run the function on one input and return the outcome.

        Raises RunFailed if the process died or timed out, and so cannot be reused.
        """
        self._send(data, control)
        return self._receive(seconds_max, control)

    def run_async(self, data: bytes, seconds_max: float, control: Control) -> bytes | RunFailed:
        """Like `run`. A cancellation kills the process only if the function does not end by it."""
        self._send(data, control)
        self._receive(seconds_max, control)  # it has begun, so a cancellation cannot miss it
        killer = threading.Timer(EXIT_GRACE_SECONDS, self.kill)

        def cancel() -> None:
            killer.start()
            with suppress(OSError):  # the worker has died
                self._cancels.sendall(b".")

        try:
            with control.stopped_by(cancel):
                outcome = self._receive(seconds_max, control)
            # Without the confirmation, the cancellation might hit the next run.
            if killer.ident is not None and not self._cancels.recv(1):
                raise RunFailed("crashed", "the run was cancelled")
        finally:
            killer.cancel()
        if self._is_killed:
            raise RunFailed("crashed", "the run was cancelled")
        return outcome

    def _send(self, data: bytes, control: Control) -> None:
        self._forward_stderr(Control())  # discard output since the last run: it is not this buyer's
        with suppress(BrokenPipeError):  # the worker has died; `_receive` reports why
            self._requests.writelines((child.encode_request_header(control.hirer, len(data)), data))
            self._requests.flush()

    def _receive(self, seconds_max: float, control: Control) -> bytes | RunFailed:
        read = partial(self._read, time.monotonic() + seconds_max, seconds_max, control)
        while True:
            status, size = child.REPLY.unpack(read(child.REPLY.size))
            if status == child.STATUS_BEGUN:
                return b""
            if status == child.STATUS_PIECE:
                control.emit(read(size))
            elif status == child.STATUS_PROGRESS:
                control.report(int.from_bytes(read(size)))
            else:
                payload = read(size)
                self._forward_stderr(control)
                return decode_reply(status, payload, self._limits)

    def _read(self, deadline: float, seconds_max: float, control: Control, size: int) -> bytes:
        while len(self._unread) < size:
            if (left_s := deadline - time.monotonic()) <= 0:
                raise make_timeout_failure(seconds_max)
            ready = dict(self._poll.poll(1_000 * min(left_s, _WAIT_SECONDS_MAX)))
            if self._stderr_pipe.fileno() in ready and not self._forward_stderr(control):
                self._poll.unregister(self._stderr_pipe)
            if self._replies.fileno() in ready:
                if not (chunk := os.read(self._replies.fileno(), _PIPE_BYTES_MAX)):
                    raise make_exit_failure(
                        parse_exit_report(self._await_exit_report(EXIT_GRACE_SECONDS)),
                        "",
                        self._limits,
                    )
                self._unread += chunk
        data = bytes(memoryview(self._unread)[:size])
        del self._unread[:size]
        return data

    def _forward_stderr(self, control: Control) -> bool:
        """Copy the worker's pending error output to this process's standard error and to the
        running task's log. Returns False once the worker has closed the stream."""
        try:
            data = os.read(self._stderr_pipe.fileno(), _PIPE_BYTES_MAX)
        except BlockingIOError:
            return True
        control.errors.write(data)
        with suppress(OSError), open(2, "wb", closefd=False) as stderr:
            stderr.write(data)
        return bool(data)

    def _await_exit_report(self, seconds_max: float) -> bytes:
        self._supervisor_socket.settimeout(seconds_max)
        try:
            return self._supervisor_socket.recv(REPORT_BYTES_MAX)
        except OSError:
            return b""

    def kill(self) -> None:
        """Kill the worker process and its children. Safe to call from any thread."""
        self._is_killed = True
        with suppress(OSError):
            self._supervisor_socket.shutdown(socket.SHUT_WR)

    def close(self, grace_s: float = 0.0) -> None:
        """Stop the worker, allowing it `grace_s` seconds to exit cleanly before it is killed."""
        with self._process, self._supervisor_socket, self._cancels:
            with suppress(BrokenPipeError):
                self._requests.close()
            self._await_exit_report(grace_s)
            self.kill()
            self._await_exit_report(EXIT_GRACE_SECONDS)
            self._process.kill()
            self._forward_stderr(Control())
