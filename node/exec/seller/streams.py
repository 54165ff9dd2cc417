"""Connects a container's standard streams to its command's input and log."""

import errno
import os
import termios
import tty
from contextlib import ExitStack

import trio

from econode.exec.formats.messages import STDERR, STDOUT, Order
from node.exec.queue.hosted import HostedRun
from node.sandbox.containers.shells import configure_terminal

_READ_BYTES = 64 << 10
_GATHER_SECONDS = 0.005
"""The pause after a small read, so that a program printing single lines cannot hog the node."""
_SMALL_READ_BYTES = _READ_BYTES // 32


def close_reading_end(descriptor: int) -> None:
    """Make the writes to a pipe fail. The descriptor stays valid for its owner, and is empty."""
    empty, other_end = os.pipe()
    os.close(other_end)
    trio.lowlevel.notify_closing(descriptor)
    os.dup2(empty, descriptor, inheritable=False)
    os.close(empty)


class Streams:
    """The pipes or terminals behind a container's stdin, stdout and stderr. If the log outgrows
    `bytes_max`, or cannot be written, `failure` says so and `scope` is cancelled."""

    def __init__(
        self, command: HostedRun, order: Order, bytes_max: int, cleanup: ExitStack
    ) -> None:
        self._command = command
        self._bytes_max = bytes_max
        self._has_input = order.has_input
        self.failure = ""
        self.scope = trio.CancelScope()
        self.outputs: dict[int, int] = {}
        """The node's end of each logged stream."""
        self._input: trio.lowlevel.FdStream | None = None
        self.terminal: int | None = None
        """The node's end of the terminal, if the command controls one. It is not logged."""
        if order.has_terminal:
            self.terminal, container_end = os.openpty()
            cleanup.callback(os.close, self.terminal)
            cleanup.callback(os.close, container_end)
            configure_terminal(container_end, order.size if all(order.size) else None)
            self.container_fds = [container_end] * 3
        else:
            self._open_logged(order, cleanup)

    def _open_logged(self, order: Order, cleanup: ExitStack) -> None:
        read_end, write_end = os.pipe()
        self._input = trio.lowlevel.FdStream(write_end)
        cleanup.callback(self._input.close)
        cleanup.callback(os.close, read_end)
        self.container_fds = [read_end]
        for stream in (STDOUT, STDERR):
            is_terminal = stream in order.terminals
            if stream == STDERR and order.is_merged:
                self.container_fds.append(self.container_fds[STDOUT])
                break
            node_end, container_end = os.openpty() if is_terminal else os.pipe()
            cleanup.callback(os.close, node_end)
            cleanup.callback(os.close, container_end)
            if is_terminal:
                tty.setraw(container_end)
                termios.tcsetwinsize(container_end, order.size)
            os.set_blocking(node_end, False)
            self.outputs[stream] = node_end
            self.container_fds.append(container_end)

    def start(self, nursery: trio.Nursery) -> None:
        if self._input is not None:
            nursery.start_soon(self._forward_input, self._input)
        for stream in self.outputs:
            nursery.start_soon(self._forward_output, stream)

    def drain(self) -> None:
        """Log what is left, once all processes have ended."""
        for stream in self.outputs:
            while self._copy_to_log(stream):
                pass

    async def _forward_input(self, pipe: trio.lowlevel.FdStream) -> None:
        try:
            while self._has_input and (data := await self._command.read_input()):
                await pipe.send_all(data)
        except OSError as error:
            self._fail(f"the seller cannot read the command's input: {error.strerror}")
        pipe.close()

    async def _forward_output(self, stream: int) -> None:
        """The node keeps the container's end open, so only `close_reading_end` ends a stream."""
        while True:
            try:
                await trio.lowlevel.wait_readable(self.outputs[stream])
            except trio.ClosedResourceError:
                return
            if (size := self._copy_to_log(stream)) == 0:
                return
            if (size or 0) < _SMALL_READ_BYTES:
                await trio.sleep(_GATHER_SECONDS)

    def _copy_to_log(self, stream: int) -> int | None:
        """The bytes copied: 0 at the stream's end or a failure, and None if none are there yet."""
        if self.failure:
            return 0
        try:
            data = os.read(self.outputs[stream], _READ_BYTES)
            if self._command.log_bytes > self._bytes_max:
                raise OSError(errno.ENOSPC, f"it has room for {self._bytes_max:,} bytes")
            if data:
                self._command.append_log(stream, data)
        except BlockingIOError:
            return None
        except OSError as error:
            self._fail(f"the seller cannot keep the command's output: {error.strerror}")
            return 0
        return len(data)

    def _fail(self, failure: str) -> None:
        self.failure = failure
        self.scope.cancel()
