"""Connects the user's terminal to one in a command's container, and always restores it."""

import os
import re
import select
import signal
import subprocess
import sys
import termios
import threading
import tty
from collections.abc import Iterator
from concurrent.futures import Future, wait
from contextlib import ExitStack, contextmanager, suppress
from queue import SimpleQueue
from typing import Any

from econode.exec.display import Display
from econode.exec.formats.messages import STDOUT
from econode.exec.formats.streams import Size
from econode.exec.run.remote_stream import RemoteStream
from econode.functions.termination import start_thread
from econode.problem import Problem
from econode.text.terminal import ScreenFilter

_KEY_BYTES = 2_000
"""A terminal drops what exceeds 4,095 bytes in one line."""
_ESCAPE = b"\r~."
_CLOSE_SECONDS = 1.0
_GUARD = """
import os, termios
if not os.read(0, 1):
    if termios.tcgetattr(1)[:4] == {raw!r}:
        termios.tcsetattr(1, termios.TCSAFLUSH, {modes!r})
    os.write(1, {reset!r})
"""
"""A process that restores the terminal if this one is killed, unless the shell was quicker."""


def read_size() -> Size | None:
    """The size of the user's terminal; None if its input or output is something else."""
    if not (os.isatty(0) and os.isatty(STDOUT)):
        return None
    columns, rows = os.get_terminal_size(STDOUT)
    return min(rows or 24, 1_000), min(columns or 80, 1_000)


@contextmanager
def _raw_mode(display: Display) -> Iterator[None]:
    modes = termios.tcgetattr(0)
    with ExitStack() as undo:
        tty.setraw(0, termios.TCSADRAIN)
        undo.callback(_restore, modes)
        reset = ScreenFilter.FULL_RESET.encode()
        source = _GUARD.format(raw=termios.tcgetattr(0)[:4], modes=modes, reset=reset)
        guard = subprocess.Popen(
            [sys.executable, "-ISc", source],
            stdin=subprocess.PIPE,
            stderr=subprocess.DEVNULL,
            start_new_session=True,
        )
        undo.callback(guard.communicate, b"x")
        undo.enter_context(display.use_screen())
        yield


def _restore(modes: list[Any]) -> None:
    with suppress(termios.error):  # the terminal may be gone
        termios.tcsetattr(0, termios.TCSAFLUSH, modes)  # drops keys meant for the command


def _quote(data: bytes) -> bytes:
    """Let piped data pass a terminal unchanged. Ctrl-V quotes a byte, and Ctrl-D flushes."""
    quoted = re.sub(rb"[\x00-\x09\x0b-\x1f\x7f]", b"\x16\\g<0>", data)
    return quoted if data[-1:] in (b"", b"\n") else quoted + b"\x04"


class TerminalSession:
    """Passes keys and output until the stream ends, or the user types Enter, `~` and `.`."""

    def __init__(self, stream: RemoteStream, display: Display) -> None:
        self._stream = stream
        self._display = display
        self._has_screen = read_size() is not None
        self._events = SimpleQueue[bytes | None]()
        """Typed keys, or None after a change of the size. They wait here during an outage."""
        self._result: Future[int | None] = Future()
        self._is_over = threading.Event()

    def run(self) -> int | None:
        """Returns a shell's exit code. Raises Problem, or KeyboardInterrupt if the user leaves."""
        with ExitStack() as cleanup:
            cleanup.callback(lambda: wait([self._stream.close()[1]], _CLOSE_SECONDS))
            for number in (signal.SIGTERM, signal.SIGHUP):
                cleanup.callback(signal.signal, number, signal.getsignal(number))
                signal.signal(number, signal.default_int_handler)
            if self._has_screen:
                cleanup.enter_context(_raw_mode(self._display))
                signal.signal(signal.SIGWINCH, lambda *_: self._events.put(None))
                self._events.put(None)
                start_thread(self._send_events)
            cleanup.callback(self._is_over.set)
            start_thread(self._read_keys)
            start_thread(self._show_output)
            return self._result.result()

    def _finish(self, outcome: BaseException | int | None) -> None:
        with self._display.lock:
            if self._result.done():
                return
            if isinstance(outcome, BaseException):
                self._result.set_exception(outcome)
            else:
                self._result.set_result(outcome)

    def _show_output(self) -> None:
        try:
            for segment in self._stream.read():
                if self._is_over.is_set():
                    return
                self._display.write(STDOUT, segment.data)
            self._finish(segment.exit_code)
        except (Problem, OSError) as error:
            self._finish(error)

    def _read_keys(self) -> None:
        typed = b"\r"
        with suppress(OSError, Problem):  # the terminal or the command has gone
            while select.select([0], [], []) and not self._is_over.is_set():
                keys = os.read(0, _KEY_BYTES)
                typed = typed[-len(_ESCAPE) :] + keys
                if not self._has_screen:
                    self._stream.write(_quote(keys), is_last=not keys)
                elif typed.endswith(_ESCAPE) or not keys:
                    self._finish(KeyboardInterrupt())
                else:
                    self._events.put(keys)
                if not keys:
                    return

    def _send_events(self) -> None:
        with suppress(OSError, Problem):
            while True:
                keys = self._events.get()
                self._stream.write(keys or b"", size=None if keys else read_size())
