"""The process that has imported the program, and forks the commands that `warm.py` asks for."""

import atexit
import ctypes
import gc
import importlib
import io
import json
import os
import socket
import ssl
import sys
from collections.abc import Mapping, Sequence
from contextlib import redirect_stdout, suppress
from typing import NoReturn

from devnet.launcher import bind_to
from devnet.namespaces import OWN_NAMESPACE, switch_to
from devnet.warm import REQUEST_BYTES_MAX, use_server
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
_STARTING_NODES = {"bench", "devnet"}
"""A fork that runs one of these verbs gets a fork server of its own, without importing again."""


def _fork_server() -> socket.socket | None:
    """Give this fork a server of its own. Returns that server's socket in it, and None here."""
    ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
    if pid := os.fork():
        theirs.close()
        use_server(ours, lambda: os.waitstatus_to_exitcode(os.waitpid(pid, 0)[1]))
        return None
    ours.close()
    os.setsid()
    _show(make_command("devnet.fork_server"))
    return theirs


def _serve(requests: socket.socket) -> list[str]:
    """The fork server's loop. Returns only in a forked child, with the command's arguments."""
    parent = os.getpid()
    codes = dict[int, int | None]()
    while True:
        data, files, _, _ = socket.recv_fds(requests, REQUEST_BYTES_MAX, 4)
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
    # These fill the caches of annotations and patterns for a node's start. No handler is called.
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


def _main(requests: socket.socket) -> NoReturn:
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
    _main(socket.socket(fileno=int(sys.argv[1])))
