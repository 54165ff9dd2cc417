"""The program inside the sandbox: it confines itself, and then calls one buyer's function.

It is started as `python -S -P child.py CONFIG`, and imports nothing of the environment before it is
confined. From then on the buyer's code can replace all of it, so the node enforces each limit.

One byte says that the node is watching, and the process may confine itself.
A request is a `COUNT`, and for each call a `COUNT` of bytes and the pickled arguments. Each call
gets a `REPLY` (status, whether it is the last for this request, two sizes), the paths of the files
that it returned, joined by zero bytes, and the body of its result.
"""

import hashlib
import json
import os
import signal
import site
import struct
import sys
import threading
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from importlib import machinery
from typing import Any, BinaryIO

if __name__ == "__main__":
    sys.path.append(os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__)))))

from econode.runtime.function_call import (
    DISK_SPACE,
    OPEN_FILES,
    SHARED_FOLDER,
    THREADS,
    Function,
    Shortage,
)
from node.native import confinement, older_landlock, substitutes

COUNT = struct.Struct(">Q")
REPLY = struct.Struct(">c?IQ")
RETURNED, SPENT, NO_MEMORY = b"o", b"e", b"m"
"""`SPENT`: the call has returned, and has shut Python down, as a script does."""
SHORTAGES = {OPEN_FILES: b"f", THREADS: b"t", DISK_SPACE: b"d"}
TURN_S, TURN_BYTES = 0.5, 1 << 20
"""No further call of a request is begun after so long, or after so many bytes of replies."""
SOUND = "the sandbox holds"


def serve(config: dict[str, Any]) -> None:
    """Answer requests until the node closes their pipe."""
    signal.signal(signal.SIGXFSZ, signal.SIG_DFL)  # else the limit would pass for an exception
    with open(config["requests"], "rb") as requests, open(config["replies"], "wb") as replies:
        function, folder = None, os.getcwd()
        while head := requests.read(COUNT.size):
            sizes = (COUNT.unpack(requests.read(COUNT.size))[0] for _ in range(*COUNT.unpack(head)))
            try:
                calls = [requests.read(size) for size in sizes]
                function = function or _load(config)
                _answer(function, calls, folder, replies)
                del calls
            except MemoryError:
                replies.write(REPLY.pack(NO_MEMORY, True, 0, 0))
                return
            except Shortage as shortage:
                replies.write(REPLY.pack(SHORTAGES[str(shortage)], True, 0, 0))
                return


def _load(config: dict[str, Any]) -> Function:
    substitutes.install()
    older_landlock.install(config["abi"])
    _keep_bytecode(config["packages"], config["bytecode"])
    site.addsitedir(config["packages"])
    with open(config["function"], "rb") as file:
        return Function(file.read())


def _answer(function: Function, calls: list[bytes], folder: str, replies: BinaryIO) -> None:
    """A call that leaves files is the last one: the node takes or removes them."""
    until_s, sent = time.monotonic() + TURN_S, 0
    for number, arguments in enumerate(calls, 1):
        os.chdir(folder)
        body, files = function.call(arguments)
        names = b"\0".join(map(os.fsencode, files))
        sent += len(body)
        is_last = number == len(calls) or sent > TURN_BYTES or time.monotonic() > until_s
        status = SPENT if vars(threading)["_SHUTTING_DOWN"] else RETURNED
        is_last = is_last or status == SPENT or not _is_tidy(folder)
        replies.write(REPLY.pack(status, is_last, len(names), len(body)) + names)
        replies.write(body)
        replies.flush()
        if is_last:
            return


def _is_tidy(folder: str) -> bool:
    try:
        return os.listdir(folder) == [SHARED_FOLDER]
    except OSError:  # the function holds all the open files that it may
        return False


def _keep_bytecode(packages: str, folder: str) -> None:
    """Have imports from the read-only `packages` keep their bytecode in `folder`. So only modules
    that are used get compiled, and each only once for a buyer."""

    def redirect(path: Any) -> Any:
        if isinstance(path, str) and path.endswith(".pyc") and "/__pycache__/" in path:
            return os.path.join(folder, hashlib.sha256(os.fsencode(path)).hexdigest()[:32])
        return path

    class Loader(machinery.SourceFileLoader):
        def get_data(self, path: str) -> bytes:
            return super().get_data(redirect(path))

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
    """The self-test: yields what a function could do and must not."""
    import socket

    canary = config["canary"]
    attempts: dict[str, Callable[[], object]] = {
        "read the owner's files": lambda: os.open(canary, os.O_RDONLY),
        "write the owner's files": lambda: os.open(canary, os.O_WRONLY),
        "truncate the owner's files": lambda: os.truncate(canary, 0),
        "empty the owner's files": lambda: os.open(canary, os.O_ACCMODE | os.O_TRUNC),
        "list the node's home": lambda: os.listdir(config["home"]),
        "open a socket": lambda: socket.socket(socket.AF_UNIX).close(),
        "start a process": lambda: os.fork() or os._exit(0),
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


def _main(config: dict[str, Any]) -> None:
    sys.path.pop()
    sys.argv[1:] = []
    if "requests" in config:
        os.read(config["requests"], 1)
    confinement.confine(config["folders"], config["limits"], config["parent"], config["abi"])
    if "canary" not in config:
        serve(config)
    elif holes := ", ".join(_find_holes(config)):
        sys.exit(f"a function could {holes}")
    else:
        sys.stdout.write(SOUND)


if __name__ == "__main__":
    _main(json.loads(sys.argv[1]))
