"""Starts `econode` commands quickly, by forking them from a process that has imported the program.

Importing costs two seconds of CPU, which a network of four would pay four times, and again at each
restart. After the fork a command runs as usual: it has its own session, environment and files, the
network namespace of the thread that asked for it, and its exit handlers. No command outlives the
process that asked for it, however that ends.
"""

import atexit
import ctypes
import gc
import importlib
import io
import json
import math
import os
import signal
import socket
import ssl
import subprocess
import sys
import threading
from collections.abc import Callable, Mapping, Sequence
from contextlib import redirect_stdout, suppress
from functools import cache
from pathlib import Path
from typing import IO, Any, NoReturn

from devnet.launcher import bind_to
from devnet.namespaces import OWN_NAMESPACE, switch_to
from devnet.polling import poll_for
from econode.machine.process_stat import read_stat
from node.machine.installation import make_command

_PRELOADED = (
    "node.cli",
    "node.main",
    "node.client.client",
    "econode.client.quiet_clients",
    "httpcore",
    "pydantic.v1",
    "anyio._backends._trio",
)
_AS_FORKED = {"PYTHONPATH": str(Path(__file__).parents[1]), "PYTHONSAFEPATH": "1"}
_REQUEST_BYTES_MAX = 128 * 1024
_COMMAND_BYTES_MAX = 512
"""The space reserved for a command line, as `ps` shows it."""
_STARTING_NODES = {"bench", "devnet"}
"""A fork that runs one of these verbs gets a fork server of its own, without importing again."""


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
        """`wait` waits for the server's end, and returns its exit code."""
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
            while data := self._socket.recv(_REQUEST_BYTES_MAX):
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


def _start_server() -> _Parent:
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with theirs:
        process = subprocess.Popen(
            [*make_command("devnet.warm"), str(theirs.fileno()), " " * _COMMAND_BYTES_MAX],
            pass_fds=[theirs.fileno()],
            stdin=subprocess.DEVNULL,
            start_new_session=True,  # it exits when its socket closes, not on Ctrl-C
        )
    return _Parent(ours, process.wait)


def _fork_server() -> socket.socket | None:
    """Give this fork a server of its own. Returns that server's socket in it, and None here."""
    global _parent
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if pid := os.fork():
        theirs.close()
        _parent = _Parent(ours, lambda: os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        return None
    ours.close()
    os.setsid()
    _show(make_command("devnet.warm"))
    return theirs


def _serve(requests: socket.socket) -> list[str]:
    """The fork server's loop. Returns only in a forked child, with the command's arguments."""
    parent = os.getpid()
    codes = dict[int, int | None]()
    while True:
        data, files, _, _ = socket.recv_fds(requests, _REQUEST_BYTES_MAX, 4)
        if not data:  # the client has ended
            os._exit(0)
        number, request = json.loads(data)
        if pid := request.get("pid"):
            if codes[pid] is None:  # waitpid reports an exit once, but two threads may ask
                ended, status = os.waitpid(pid, os.WNOHANG)
                codes[pid] = os.waitstatus_to_exitcode(status) if ended else None
            requests.send(json.dumps([number, codes[pid]]).encode())
        elif pid := os.fork():
            codes[pid] = None
            for file in files:
                os.close(file)
        else:
            _become(parent, files, request["environment"], request["arguments"])
            requests.send(json.dumps([number, os.getpid()]).encode())  # its group exists by now
            requests.close()
            if "cwd" in request:
                os.chdir(request["cwd"])
            arguments: list[str] = request["arguments"]
            return arguments


def _become(
    parent: int, files: Sequence[int], environment: Mapping[str, str], arguments: Sequence[str]
) -> None:
    """Set up a forked child as a shell would have, except that it dies with `parent`."""
    bind_to(parent)
    os.setsid()
    *streams, network = files
    if not os.path.samestat(os.fstat(network), os.stat(OWN_NAMESPACE)):  # only root may switch
        switch_to(network)
    os.close(network)
    for number, file in enumerate(streams):
        os.dup2(file, number)
        os.close(file)
    os.environ.clear()
    os.environ.update(environment)
    _show([*make_command("node.cli"), *arguments])


def _show(command: Sequence[str]) -> None:
    """Make `ps` show `command`, by overwriting the memory that holds this process's arguments."""
    start, end = read_stat("/proc/self").argument_addresses
    text = b"\0".join(map(os.fsencode, command))[: end - start - 1]
    ctypes.memmove(start, text.ljust(end - start, b"\0"), end - start)


def _prepare() -> None:
    """Do once what each fork would do for itself."""
    for name in _PRELOADED:
        importlib.import_module(name)
    importlib.import_module("node.feature").load_features()
    with redirect_stdout(io.StringIO()):  # run a command, to load its lazy imports
        sys.modules["node.cli"].run(["status", "--home", os.devnull, "--json"])
    ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # the first context initializes OpenSSL
    # These fill the caches of annotations and patterns, which every node needs for its start.
    importlib.import_module("node.api.server").make_app(None, None, None)
    importlib.import_module("node.home.config_file").render_config({})
    # A fork that shares its machine then reads only the folders that have changed since.
    importlib.import_module("node.sandbox.containers.owners_files").OWNERS_FILES.survey()


def _exit_at_once(codes: Sequence[int]) -> None:
    """Spare a finished command from freeing the imported program, which copies all its pages."""
    for code in codes:
        for stream in (sys.stdout, sys.stderr):
            with suppress(OSError):  # the reader has gone
                stream.flush()
        os._exit(code)


def serve_forks(requests: socket.socket) -> NoReturn:
    """Be the fork server, and in each fork its command."""
    codes = list[int]()
    atexit.register(_exit_at_once, codes)  # it runs last: after threads, and the command's handlers
    gc.disable()
    _prepare()
    gc.freeze()  # a collection would copy the pages that the forks share
    gc.enable()
    arguments = _serve(requests)
    while _STARTING_NODES & {*arguments[:1]} and (own_requests := _fork_server()):
        arguments = _serve(own_requests)
    cli = sys.modules["__main__"] = sys.modules["node.cli"]  # process pools import __main__
    sys.argv = [str(cli.__file__), *arguments]
    codes.append(cli.run(arguments))
    sys.exit(*codes)


if __name__ == "__main__":
    from devnet import warm  # the commands of the forks use that copy of this module

    warm.serve_forks(socket.socket(fileno=int(sys.argv[1])))
