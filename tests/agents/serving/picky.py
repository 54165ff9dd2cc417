"""A seller's function that fails in the way that its input names."""

import errno
import os
import subprocess
import sys
import threading
import time
import types
import urllib.error

import econode


class Überraschung(Exception):
    pass


class ConnectError(Exception):
    """As a library has its own."""


def _wrap(error):
    try:
        raise error
    except OSError:
        raise urllib.error.URLError("wrapped") from None


def _raise(error):
    raise error


class StatusError(Exception):
    """As the clients of models raise it."""


def _answer(status):
    error = StatusError(status)
    error.response = types.SimpleNamespace(status_code=status)
    raise error


WAYS = {
    "key": lambda: {}["temp"],
    "own": lambda: _raise(Überraschung("x")),
    "file": lambda: open("/no/such/column.csv"),  # noqa: SIM115
    "leave": lambda: sys.exit(3),
    "die": lambda: os._exit(7),
    "child fails": lambda: subprocess.run(["false"], check=True),
    "memory": lambda: _raise(MemoryError()),
    "refused": lambda: _raise(ConnectionRefusedError()),
    "library": lambda: _raise(ConnectError("down")),
    "wrapped": lambda: _wrap(ConnectionResetError()),
    "group": lambda: _raise(ExceptionGroup("several", [KeyError(), TimeoutError()])),
    "overloaded": lambda: _answer(429),
    "broken": lambda: _answer(503),
    "unfit": lambda: _answer(422),
    "slow": lambda: _raise(type("TooSlowError", (Exception,), {})()),
    "grouped": lambda: _raise(ExceptionGroup("one", [econode.BadInput("no")])),
    "unhired": lambda: _raise(econode.Error("no-seller", "nobody offers it")),
    "late": lambda: _raise(TimeoutError()),
    "disk": lambda: _raise(OSError(errno.ENOSPC, "No space left on device")),
    "module": lambda: __import__("no_such_module"),
    "program": lambda: subprocess.run(["no-such-program"], check=True),
    "child killed": lambda: subprocess.run(["sh", "-c", "kill -9 $$"], check=True),
    "signal": lambda: os.kill(os.getpid(), 9),
    "large": lambda: bytes(len(bytearray(1 << 30))),
}


def picky(text: str) -> str:
    WAYS.get(text, str)()
    return text.upper()


def spin(data):
    """Notes its process and a child's in the file that `data` names, and never ends."""
    if data == b"quick":
        return data
    child = subprocess.Popen(["sleep", "1000"])
    with open(data, "w") as file:
        file.write(f"{os.getpid()} {child.pid}")
    while True:
        time.sleep(0.01)


def reserve(data):
    """Takes address space as a library's threads do, and hardly any memory."""
    import mmap

    with mmap.mmap(-1, 64 << 30, flags=mmap.MAP_PRIVATE, prot=0):
        thread = threading.Thread(target=bytes)
        thread.start()
        thread.join()
    return b"reserved"


def complain(data):
    sys.stderr.write(data.decode())
    return b""


def narrate(data):
    """Writes a line and its progress, and waits for the file that `data` names."""
    print("begun", file=sys.stderr)
    econode.progress(40)
    while not os.path.exists(data):
        time.sleep(0.01)
    sys.stderr.write("done")
    return data
