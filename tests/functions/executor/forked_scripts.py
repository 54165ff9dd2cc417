"""Runs scripts in forks of a process that has imported the Executor.

Those imports cost most of a second, far more than a short script's work. A fork has its own folder,
variables and `__main__`, and exits as usual. The PYTHON* variables are those of the first script.
"""

import atexit
import ctypes
import gc
import json
import os
import socket
import subprocess
import sys
import threading
from importlib import import_module
from importlib.machinery import SourceFileLoader
from tempfile import TemporaryFile
from types import ModuleType

from devnet.launcher import bind_to

REQUEST_BYTES_MAX = 128 << 10
_servers = {}
_starting = threading.Lock()


def preload(*modules):
    """Do once what each fork would do for its first Executor, and import further `modules`."""
    for name in ("econode.functions.executor", "httpcore", "packaging.requirements", *modules):
        import_module(name)
    import_module("econode.functions.capture.modules").find_providing_packages(["cloudpickle"])
    # Collecting these objects, or freeing them at the exit, would copy all shared pages.
    contents = [dict(getattr(module, "__dict__", {})) for module in list(sys.modules.values())]
    ctypes.pythonapi.Py_IncRef(ctypes.py_object(contents))
    gc.freeze()


def run_script(arguments, folder, variables, preloaded=()):
    """Like `subprocess.run` of `python ARGUMENTS`, with the output captured as text."""
    with _starting:
        if preloaded not in _servers:
            _servers[preloaded] = _start_server(preloaded, variables)
    request = json.dumps([arguments, folder, variables], default=str).encode()
    ours, theirs = socket.socketpair()
    with ours, TemporaryFile("a+") as output, TemporaryFile("a+") as errors:
        with theirs:
            files = [theirs.fileno(), output.fileno(), errors.fileno()]
            socket.send_fds(_servers[preloaded], [request], files)
        code = int(ours.recv(16))
        output.seek(0)
        errors.seek(0)
        return subprocess.CompletedProcess(arguments, code, output.read(), errors.read())


def _start_server(preloaded, variables):
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    with theirs:
        command = [sys.executable, __file__, str(theirs.fileno()), *preloaded]
        server = subprocess.Popen(
            command, env=variables, stdin=subprocess.DEVNULL, pass_fds=[theirs.fileno()]
        )
    atexit.register(server.wait)
    atexit.register(ours.close)
    return ours


def _fork():
    """Fork a child that ends with this process."""
    parent = os.getpid()
    pid = os.fork()
    if not pid:
        bind_to(parent)
    return pid


def _serve(requests):
    """Fork for each request. Returns only in a fork, with the request and its files."""
    while True:
        request, files, _, _ = socket.recv_fds(requests, REQUEST_BYTES_MAX, 3)
        if not request:
            os._exit(0)
        if not _fork():
            return json.loads(request), files
        for file in files:
            os.close(file)
        os.waitpid(-1, os.WNOHANG)  # reaps an earlier fork


def _fork_and_report(reply):
    """Returns in a fork, whose exit code this process writes to `reply`."""
    if pid := _fork():
        code = os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1])
        os.write(reply, str(code).encode())
        os._exit(0)
    os.close(reply)


def _run_as_main(arguments, folder, variables):
    os.chdir(folder)
    os.environ.clear()
    os.environ.update(variables)
    path = os.path.abspath(arguments[0])
    sys.argv[:] = arguments
    sys.path[0] = os.path.dirname(path)
    main = ModuleType("__main__")
    main.__file__ = path
    main.__loader__ = SourceFileLoader("__main__", path)
    sys.modules["__main__"] = sys.modules["__mp_main__"] = main
    exec(compile(main.__loader__.get_data(path), path, "exec"), vars(main))


def _main(descriptor, *preloaded):
    preload(*preloaded)
    with socket.socket(fileno=int(descriptor)) as requests:
        request, (reply, *outputs) = _serve(requests)
    _fork_and_report(reply)
    for number, file in enumerate(outputs, 1):
        os.dup2(file, number)
        os.close(file)
    _run_as_main(*request)


if __name__ == "__main__":
    _main(*sys.argv[1:])
