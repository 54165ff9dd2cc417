"""One step at its seller: its input, and the output that its buyer has not confirmed yet."""

import math
import os
from collections.abc import Callable
from contextlib import suppress

import trio

from econode.exec.formats.messages import LOG_HEAD
from econode.exec.formats.steps import FeedStep, StepProgress
from econode.text.utf8 import split_unfinished
from identity.errors import InvalidSchema
from node.sandbox.containers.steps import StartedStep

_KEPT_BYTES = 512 << 10
"""A step waits while so much of its output is unconfirmed."""
_READ_BYTES = 64 << 10
_PIPE_READS_MAX = 16
"""So many reads empty the largest pipe."""
_SMALL_READ_BYTES = _READ_BYTES // 32
_GATHER_SECONDS = 0.005
_DROPPING_SECONDS = 1.0
_FEED_SECONDS = 60.0


class HostedStep:
    """`run` reads the outputs. What background processes write after the end goes to `log_late`,
    which returns whether it had room."""

    def __init__(
        self, step: StartedStep, is_text: bool, log_late: Callable[[int, bytes], bool]
    ) -> None:
        self._step = step
        self._is_text = is_text
        self._log_late = log_late
        self._log = bytearray()
        self._log_start = 0
        self._unfinished = dict.fromkeys(step.outputs, b"")
        self._fed_bytes = 0
        self._feeding = trio.Lock()
        self._news = trio.Event()
        self.exit_code: int | None = None
        """Set once the log is whole."""
        self.ended_at = math.inf
        self.was_read = False
        """Whether a response has brought the exit code."""
        self.send_signal = step.send_signal
        self.leader = step.leader
        self.outputs = dict(step.outputs)
        """The node's end of each output stream, while that is open."""
        self.notice = StepProgress(has_started=True)
        """What each response about the step says, beside its output."""
        self.is_explained = False
        """Whether that has the reasons for its end."""

    @property
    def is_active(self) -> bool:
        """Whether the step runs, and does not wait for a buyer that has stopped reading."""
        return self.exit_code is None and len(self._log) < _KEPT_BYTES

    @property
    def log_bytes(self) -> int:
        return len(self._log)

    async def run(self) -> None:
        try:
            async with trio.open_nursery() as nursery:
                for stream in self._step.outputs:
                    nursery.start_soon(self._read_output, stream)
                await self._step.wait()
                self._finish()
        finally:
            self._finish()
            while self.outputs:
                os.close(self.outputs.popitem()[1])

    def _notify(self) -> None:
        self._news.set()
        self._news = trio.Event()

    def _finish(self) -> None:
        if self.exit_code is not None:
            return
        for stream in self._step.outputs:
            for _ in range(_PIPE_READS_MAX):
                if not (data := self._read(stream)):
                    break
                self._append(stream, data)
            if rest := self._unfinished[stream]:
                self._log += LOG_HEAD.pack(stream, len(rest)) + rest
        self.exit_code = 137 if self._step.exit_code is None else self._step.exit_code
        self.ended_at = trio.current_time()
        self._close_input()
        self._notify()

    def _read(self, stream: int) -> bytes | None:
        with suppress(BlockingIOError):
            return os.read(self._step.outputs[stream], _READ_BYTES)
        return None

    def _append(self, stream: int, data: bytes) -> None:
        if self._is_text:
            data, self._unfinished[stream] = split_unfinished(self._unfinished[stream] + data)
        if data:
            self._log += LOG_HEAD.pack(stream, len(data)) + data
            self._notify()

    async def _read_output(self, stream: int) -> None:
        while (data := self._read(stream)) != b"":
            if data is not None:
                if self.exit_code is None:
                    self._append(stream, data)
                elif not self._log_late(stream, data):
                    await trio.sleep(_DROPPING_SECONDS)
                await trio.sleep(_GATHER_SECONDS if len(data) < _SMALL_READ_BYTES else 0)
            while self.exit_code is None and not self.is_active:
                await self._news.wait()
            if data is None:
                with suppress(trio.ClosedResourceError):  # the next read finds the end
                    await trio.lowlevel.wait_readable(self._step.outputs[stream])

    async def read_log(self, offset: int, wait_s: float) -> tuple[bytes, int | None]:
        """The log from `offset` on, and the exit code if that is all. Raises InvalidSchema."""
        if not 0 <= offset - self._log_start <= len(self._log):
            raise InvalidSchema(f"expected the step's offset {self._log_start}, got {offset}")
        if offset > self._log_start:
            del self._log[: offset - self._log_start]
            self._log_start = offset
            self._notify()
        with trio.move_on_after(wait_s):
            while not self._log and self.exit_code is None:
                await self._news.wait()
        with trio.move_on_after(_GATHER_SECONDS):  # most steps end right after their output
            while self.is_active:
                await self._news.wait()
        if offset != self._log_start:
            raise InvalidSchema("another reader has taken the step's output")
        self.was_read = self.exit_code is not None
        return bytes(self._log), self.exit_code

    async def feed(self, request: FeedStep) -> bool:
        """Whether the input was taken, or is no longer needed. Raises InvalidSchema."""
        if request.offset > self._fed_bytes and self._step.input is not None:
            raise InvalidSchema(f"expected input from {self._fed_bytes} on, got {request.offset}")
        with trio.move_on_after(_FEED_SECONDS), suppress(trio.ClosedResourceError):
            async with self._feeding:
                while (pipe := self._step.input) is not None and (
                    rest := request.data[self._fed_bytes - request.offset :]
                ):
                    try:
                        self._fed_bytes += os.write(pipe, rest)
                    except BlockingIOError:
                        await trio.lowlevel.wait_writable(pipe)
                if request.is_last:
                    self._close_input()
                return True
        return self._step.input is None

    def _close_input(self) -> None:
        if self._step.input is not None:
            trio.lowlevel.notify_closing(self._step.input)
            os.close(self._step.input)
            self._step.input = None
