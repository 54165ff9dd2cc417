"""Reaches a container's loopback from outside, through sockets of its network namespace."""

import os
import socket
import sys
from collections import defaultdict
from contextlib import suppress

import trio

from econode.agents.calling import RunFailed
from node.sandbox.containers import namespace_tool
from node.sandbox.containers.processes import Processes

_LOOPBACKS = {socket.AF_INET: "127.0.0.1", socket.AF_INET6: "::1"}
_SOCKETS_AT_ONCE = 8
_CONNECT_SECONDS = 5.0
_LISTENING = b"0A"


async def make_sockets(processes: Processes, family: int, count: int) -> list[socket.socket]:
    """New TCP sockets that reach only the container's network. Raises RunFailed or OSError."""
    script = namespace_tool.__file__
    namespace = processes.open_of_init("ns/net")
    command = [sys.executable, "-IS", *map(str, (script, namespace, int(family), count))]
    try:
        ours, theirs = socket.socketpair()
        with ours, theirs:
            process = await trio.run_process(
                command, stdin=theirs, capture_stderr=True, check=False, pass_fds=[namespace]
            )
            if process.returncode:
                cause = process.stderr.decode(errors="replace").strip()
                raise RunFailed("crashed", f"the container's network cannot be reached: {cause}")
            descriptors = socket.recv_fds(ours, 1, count)[1]
    finally:
        os.close(namespace)
    if not descriptors:
        raise RunFailed("crashed", "the seller has too many open files", is_passing=True)
    for descriptor in descriptors:
        os.set_inheritable(descriptor, False)
    return [socket.socket(fileno=descriptor) for descriptor in descriptors]


class Ports:
    """The TCP ports of one container. `own_port` is the node's there, and not the command's."""

    def __init__(self, processes: Processes, own_port: int | None) -> None:
        self._processes = processes
        self._own_port = own_port
        self._spare = defaultdict[int, list[socket.socket]](list)
        self._is_closed = False

    def close(self) -> None:
        self._is_closed = True
        for sockets in self._spare.values():
            while sockets:
                sockets.pop().close()

    async def connect(self, port: int) -> int:
        """Return the descriptor of a new connection. Raises RunFailed or OSError."""
        if port != self._own_port:
            if (descriptor := await self._try_connect(socket.AF_INET, port)) is not None:
                return descriptor
            with suppress(RunFailed):  # the machine may lack IPv6
                if (descriptor := await self._try_connect(socket.AF_INET6, port)) is not None:
                    return descriptor
        raise OSError(0, f"the command does not listen on port {port}")

    async def _try_connect(self, family: socket.AddressFamily, port: int) -> int | None:
        spare = self._spare[family]
        if not (spare or self._is_closed):
            spare += await make_sockets(self._processes, family, _SOCKETS_AT_ONCE)
        if self._is_closed:
            self.close()
            raise OSError(0, "the command has ended")
        with (
            trio.socket.from_stdlib_socket(spare.pop()) as connection,
            suppress(OSError),
            trio.move_on_after(_CONNECT_SECONDS),
        ):
            await connection.connect((_LOOPBACKS[family], port))
            connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            return connection.detach()
        return None

    def list_listening(self) -> set[int]:
        """Blocks."""
        ports = set()
        for suffix in ("", "6"):
            # The counters are much cheaper to read than the table, which lists listeners first.
            with suppress(OSError):
                if f"TCP{suffix}: inuse 0".encode() not in self._read(f"sockstat{suffix}"):
                    rows = (line.split() for line in self._read(f"tcp{suffix}").splitlines()[1:])
                    ports |= {int(row[1][-4:], 16) for row in rows if row[3:4] == [_LISTENING]}
        return {port for port in ports if port != self._own_port}

    def _read(self, name: str) -> bytes:
        with open(self._processes.open_of_init(f"net/{name}"), "rb") as file:
            return file.read(1 << 16)
