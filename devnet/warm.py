"""Starts `econode` commands quickly, by forking them from a process that has imported the program.

Importing costs two seconds of CPU, which a network of four would pay four times, and again at each
restart. After the fork a command runs as usual: it has its own session, environment and files, the
network namespace of the thread that asked for it, and its exit handlers. No command outlives the
process that asked for it, however that ends.
"""

import atexit
import json
import math
import os
import signal
import socket
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from functools import cache
from pathlib import Path
from typing import IO, Any

from devnet.namespaces import OWN_NAMESPACE
from devnet.polling import poll_for
from node.machine.installation import make_command

_AS_FORKED = {"PYTHONPATH": str(Path(__file__).parents[1]), "PYTHONSAFEPATH": "1"}
REQUEST_BYTES_MAX = 128 * 1024
_COMMAND_BYTES_MAX = 512
"""The space reserved for a command line, as `ps` shows it."""


def can_start(environment: Mapping[str, str]) -> bool:
    """Whether a fork can be used: on Linux, and with no PYTHON* variable that would change a
    start, since a fork reads none."""
    changes = (name for name, value in environment.items() if _AS_FORKED.get(name) != value)
    return sys.platform == "linux" and not any(name.startswith("PYTHON") for name in changes)


class WarmProcess:
    """A forked `econode` command, with the part of `subprocess.Popen`'s interface that devnets use.

    `environment` is its whole environment. Variables that `can_start` rejects would have no effect.
    `given` is its standard input, if it has one.
    """

    def __init__(
        self,
        arguments: Sequence[str],
        environment: Mapping[str, str],
        out: IO[bytes],
        error: IO[bytes],
        cwd: Path | None = None,
        given: IO[bytes] | None = None,
    ) -> None:
        request = {"arguments": list(arguments), "environment": dict(environment)}
        if cwd is not None:
            request["cwd"] = str(cwd.resolve(strict=True))
        with open(OWN_NAMESPACE) as network, open(os.devnull, "r+b", buffering=0) as nothing:
            files = [each.fileno() for each in (given or nothing, out, error, network)]
            self.pid: int = _get_parent().ask(request, *files)
        self.returncode: int | None = None

    def poll(self) -> int | None:
        if self.returncode is None and (code := _get_parent().ask({"pid": self.pid})) is not None:
            self.returncode = code
        return self.returncode

    def wait(self, timeout: float | None = None) -> int:
        for _ in poll_for(math.inf if timeout is None else timeout):
            if (code := self.poll()) is not None:
                return code
        raise subprocess.TimeoutExpired("econode", timeout or 0)

    def send_signal(self, number: signal.Signals) -> None:
        if self.poll() is None:
            os.kill(self.pid, number)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


class _Parent:
    """The client of the fork server: the process that has imported the program."""

    def __init__(self, requests: socket.socket, wait: Callable[[], int]) -> None:
        self._lock = threading.Lock()
        self._asked = 0
        self._socket = requests
        self._wait = cache(wait)
        atexit.register(self._end)

    def _end(self) -> None:
        self._socket.close()
        self._wait()

    def ask(self, request: Mapping[str, Any], *files: int) -> Any:
        with self._lock:
            self._asked += 1
            socket.send_fds(self._socket, [json.dumps([self._asked, request]).encode()], files)
            while data := self._socket.recv(REQUEST_BYTES_MAX):
                number, answer = json.loads(data)
                if number == self._asked:  # else it answers a request that Ctrl-C interrupted
                    return answer
        raise RuntimeError(f"the process that starts nodes has ended: {self._wait()}")


_parent: _Parent | None = None
_starting = threading.Lock()


def _get_parent() -> _Parent:
    global _parent
    with _starting:
        _parent = _parent or _start_server()
    return _parent


def use_server(requests: socket.socket, wait: Callable[[], int]) -> None:
    """Fork all commands from this running server. `wait` waits for its exit code."""
    global _parent
    _parent = _Parent(requests, wait)


def _start_server() -> _Parent:
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with theirs:
        process = subprocess.Popen(
            [*make_command("devnet.fork_server"), str(theirs.fileno()), " " * _COMMAND_BYTES_MAX],
            pass_fds=[theirs.fileno()],
            stdin=subprocess.DEVNULL,
            start_new_session=True,  # it exits when its socket closes, not on Ctrl-C
        )
    return _Parent(ours, process.wait)
