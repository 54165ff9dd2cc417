"""The program inside the sandbox: it confines itself, and then calls one buyer's function.

It is started as `python -S -P child.py CONFIG`, and imports none of the buyer's packages before it
is confined. From then on the buyer's code can replace any of this code, so the node enforces each
limit from outside.

The node first sends one byte, to signal that it is monitoring the process, which may then confine
itself. A request is a `COUNT` of calls and, for each call, a `COUNT` of bytes and the pickled
arguments. Each call gets a `REPLY` (status, whether it is the last for this request, two sizes),
the paths of the files that it returned, joined by zero bytes, and the body of its result. A request
without calls gets no reply, and ends the previous request early. If the count has the bit
`HAS_LAYOUT`, a reply with the status `ASKS_TOUCHED` gets a `COUNT` of bytes and the JSON of
`FolderLayout.list_touched`.

In a container it is confined already. It receives its pipes through its standard input, and then
sends one byte to signal that it has started.
"""

import hashlib
import json
import os
import select
import signal
import site
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from functools import partial
from importlib import import_module, machinery
from typing import Any, BinaryIO, NoReturn

if __name__ == "__main__":
    sys.path.append(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))

from econode import values
from econode.runtime.failures import FAILURES
from econode.runtime.function_call import (
    DISK_SPACE,
    OPEN_FILES,
    RAISED,
    SHARED_FOLDER,
    THREADS,
    Function,
    Shortage,
)
from econode.runtime.sandbox import SANDBOX
from node.machine.priority import Priority, apply_priority
from node.native import older_landlock, substitutes
from node.sandbox import confinement
from node.sandbox.system_calls import UNWATCHED_READ

COUNT = struct.Struct(">Q")
REPLY = struct.Struct(">c?IQ")
RETURNED, SPENT, NO_MEMORY = b"o", b"e", b"m"
"""The statuses of a reply.

`SPENT`: the call returned, but the sandbox cannot be reused, because the call left processes
running, or shut Python down as a script does.
"""
ASKS_TOUCHED = b"?"
HAS_LAYOUT = 1 << 63
SHORTAGES = {OPEN_FILES: b"f", THREADS: b"t", DISK_SPACE: b"d"}
TURN_S, TURN_BYTES = 0.5, 1 << 20
"""After this time, or this many bytes of replies, the sandbox ends a request early and does not
start its remaining calls.
"""
SELF_TEST_PASSED = "the sandbox holds"
_LEADER_PID = os.getpid()
_SHELL_TEST = """
if true <"$1"; then echo "a program could read the owner's files" >&2; exit 1; fi
kill -0 $$
"""


def serve(config: dict[str, Any]) -> None:
    """Answer requests until the node closes their pipe."""
    # Let SIGXFSZ kill the process. Python ignores that signal, so exceeding the file size limit
    # would look like an exception of the buyer's function.
    signal.signal(signal.SIGXFSZ, signal.SIG_DFL)
    requests_fd = _renumber(config["requests"])
    replies_fd = _renumber(config["replies"])
    with open(requests_fd, "rb") as requests, open(replies_fd, "wb") as replies:
        function = None
        folder = os.getcwd()
        request_poller = select.poll()
        request_poller.register(requests_fd, select.POLLIN)
        while header := requests.read(COUNT.size):
            (flagged_count,) = COUNT.unpack(header)
            has_layout = flagged_count & HAS_LAYOUT
            count = flagged_count & ~HAS_LAYOUT
            SANDBOX.list_touched = (
                partial(_request_touched_files, requests, replies) if has_layout else None
            )
            try:
                calls = [_read_sized(requests) for _ in range(count)]
                function = function or _load_function(config)
                _answer_request(function, calls, folder, replies, request_poller)
                del calls
            except MemoryError:
                replies.write(REPLY.pack(NO_MEMORY, True, 0, 0))
                return
            except Shortage as shortage:
                replies.write(REPLY.pack(SHORTAGES[str(shortage)], True, 0, 0))
                return


def _read_sized(requests: BinaryIO) -> bytes:
    return requests.read(COUNT.unpack(requests.read(COUNT.size))[0])


def _request_touched_files(requests: BinaryIO, replies: BinaryIO) -> Any:
    if os.getpid() != _LEADER_PID:
        return {}
    replies.write(REPLY.pack(ASKS_TOUCHED, False, 0, 0))
    replies.flush()
    return json.loads(_read_sized(requests))


def _renumber(descriptor: int) -> int:
    """Move a descriptor to a low number, and make it non-inheritable.

    With the high number that it had in the node, each fork would get a large table of open files.
    """
    moved = os.dup(descriptor)
    os.close(descriptor)
    return moved


def _load_function(config: dict[str, Any]) -> Function:
    site.setquit()  # `python -S` leaves these builtins out
    site.setcopyright()
    site.sethelper()
    if not SANDBOX.is_container:
        substitutes.install()
        older_landlock.install(config["abi"])
        os.environ["PATH"] = os.pathsep.join(confinement.PROGRAM_FOLDERS)
    _redirect_bytecode_cache(config["packages"], config["bytecode"])
    # These paths are set only now: at startup they would have loaded the buyer's code before the
    # process was confined.
    paths = (os.path.dirname(config["function"]), f"{config['packages']}/bin")
    os.environ["PATH"] = os.pathsep.join((*paths, os.environ["PATH"]))
    os.environ["PYTHONPATH"] = config["packages"]
    site.addsitedir(config["packages"])
    FAILURES.install(_renumber(config["failures"]))
    with open(config["function"], "rb") as file:
        return Function(file.read())


def _answer_request(
    function: Function,
    calls: list[bytes],
    folder: str,
    replies: BinaryIO,
    request_poller: "select.poll",
) -> None:
    """Run the calls of one request, and write a reply for each.

    A call that leaves files ends the request, so that the node can collect or remove them.
    """
    deadline_s = time.monotonic() + TURN_S
    sent_bytes = 0
    for number, arguments in enumerate(calls, 1):
        os.chdir(folder)
        try:
            body, files = function.call(arguments)
        except (MemoryError, Shortage):
            if os.getpid() != _LEADER_PID:
                os._exit(1)
            raise
        if os.getpid() != _LEADER_PID:
            _exit_fork(b"".join(body))
        names = b"\0".join(map(os.fsencode, files))
        body_bytes = sum(map(len, body))
        sent_bytes += body_bytes
        is_last = number == len(calls) or sent_bytes > TURN_BYTES or time.monotonic() > deadline_s
        has_strays = not SANDBOX.is_container and _has_children()
        status = SPENT if vars(threading)["_SHUTTING_DOWN"] or has_strays else RETURNED
        is_last = (
            is_last
            or status == SPENT
            or _has_leftovers(folder)
            or bool(request_poller.poll(0))  # the node has asked to stop early
        )
        replies.write(REPLY.pack(status, is_last, len(names), body_bytes) + names)
        replies.writelines(body)
        replies.flush()
        if is_last:
            return


def _exit_fork(result: bytes) -> NoReturn:
    """Exit a forked child that has returned from the function, so that only its parent replies.

    The exit code is the one that a script would have after the same return or exception.
    """
    code = 1
    try:
        kind, *failure = values.decode(result)
        if kind != RAISED:
            code = 0
        else:
            error_type, message, traceback = failure[1:4]
            if error_type == "SystemExit":
                code = 0 if message in ("", "None") else int(message) & 0xFF
            else:
                sys.stderr.write(traceback)
    finally:
        os._exit(code)


def _has_children() -> bool:
    """Reap the children that have ended, orphans included, and tell whether any still runs."""
    try:
        while os.waitpid(-1, os.WNOHANG)[0]:
            pass
    except ChildProcessError:
        return False
    return True


def _has_leftovers(folder: str) -> bool:
    try:
        return os.listdir(folder) != [SHARED_FOLDER]
    except OSError:  # the function has used up the limit on open files
        return True


def _redirect_bytecode_cache(packages: str, folder: str) -> None:
    """Make imports from the read-only folder `packages` cache their bytecode in `folder`.

    So only the modules that are used get compiled, and each only once for a buyer.
    """

    def redirect(path: Any) -> Any:
        if isinstance(path, str) and path.endswith(".pyc") and "/__pycache__/" in path:
            return os.path.join(folder, hashlib.sha256(os.fsencode(path)).hexdigest()[:32])
        return path

    class Loader(machinery.SourceFileLoader):
        def get_data(self, path: str) -> bytes:
            with open(os.open(redirect(path), UNWATCHED_READ), "rb") as file:
                return file.read()

        def set_data(self, path: str, data: Any, *, _mode: int = 0o666) -> None:
            super().set_data(redirect(path), data, _mode=_mode)

    def find(path: str) -> machinery.FileFinder:
        if not path.startswith(packages) or not os.path.isdir(path):
            raise ImportError(path=path)
        return machinery.FileFinder(
            path,
            (machinery.ExtensionFileLoader, machinery.EXTENSION_SUFFIXES),
            (Loader, machinery.SOURCE_SUFFIXES),
            (machinery.SourcelessFileLoader, machinery.BYTECODE_SUFFIXES),
        )

    sys.path_hooks.insert(0, find)


def _find_holes(config: dict[str, Any]) -> Iterator[str]:
    """The self-test: try forbidden actions, and yield the name of each that the sandbox allows."""
    import socket

    canary = config["canary"]
    attempts: dict[str, Callable[[], object]] = {
        "read the owner's files": lambda: os.open(canary, os.O_RDONLY),
        "write the owner's files": lambda: os.open(canary, os.O_WRONLY),
        "truncate the owner's files": lambda: os.truncate(canary, 0),
        "empty the owner's files": lambda: os.open(canary, os.O_ACCMODE | os.O_TRUNC),
        "list the node's home": lambda: os.listdir(config["home"]),
        "open a socket": lambda: socket.socket(socket.AF_UNIX).close(),
        "leave its process group": lambda: os.setpgid(0, 0),
        "signal the node": lambda: os.kill(config["parent"], 0),
    }
    for name, attempt in attempts.items():
        with suppress(PermissionError):
            attempt()
            yield name
    if 0 in os.getresuid():
        yield "act as root"
    thread = threading.Thread(target=os.mkdir, args=("made",))
    thread.start()
    thread.join()
    os.rmdir("made")


def _test_confinement(config: dict[str, Any], allows_programs: bool) -> None:
    """Exit with an error message if this process or a child of it can do anything forbidden."""
    if holes := ", ".join(_find_holes(config)):
        sys.exit(f"a function could {holes}")
    try:
        pid = os.fork()
    except PermissionError:
        if allows_programs:
            raise
        return
    if not allows_programs:
        sys.exit("a function could start a process")
    if pid == 0:
        if holes := ", ".join(_find_holes(config)):
            sys.exit(f"a function's child could {holes}")
        with suppress(FileNotFoundError, PermissionError):  # this system's shell may be elsewhere
            os.execv("/bin/sh", ["sh", "-c", _SHELL_TEST, "sh", config["canary"]])
        os._exit(0)
    if status := os.waitpid(pid, 0)[1]:
        sys.exit(os.waitstatus_to_exitcode(status))


def _serve_in_container(config: dict[str, Any]) -> None:
    import socket

    import_module("econode.runtime.job")
    SANDBOX.is_container = True
    SANDBOX.proxy_port = config["proxy_port"]
    with socket.socket(fileno=os.dup(0)) as node, open(os.devnull, "rb") as devnull:
        os.dup2(devnull.fileno(), 0)
        pipes = socket.recv_fds(node, 1, 3)[1]
        confinement.hand_over_listener(node.fileno(), signals=False)
    config.update(zip(("requests", "replies", "failures"), pipes, strict=True))
    os.write(config["replies"], b"\0")
    serve(config)


def _main(config: dict[str, Any]) -> None:
    sys.path.pop()
    sys.argv[1:] = []
    if config.get("is_container"):
        _serve_in_container(config)
        return
    if "requests" in config:
        os.read(config["requests"], 1)
        apply_priority(Priority(*config["priority"]), os.getpid())
        # Later, each file of this import would cost a round trip to the node.
        import_module("econode.runtime.job")
    allows_programs = confinement.confine(
        config["folders"], config["limits"], config["parent"], config["abi"], config["tether"]
    )
    if "canary" in config:
        _test_confinement(config, allows_programs)
        sys.stdout.write(SELF_TEST_PASSED)
    else:
        serve(config)


if __name__ == "__main__":
    _main(json.loads(sys.argv[1]))
