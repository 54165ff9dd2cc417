"""Shows a command's output, and Econode's own lines on standard error."""

import os
import select
import signal
import termios
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager, suppress
from enum import Enum
from typing import Any

from econode.exec.describe.interfaces import word_text
from econode.exec.describe.option import Interface
from econode.exec.formats.messages import STDERR, STDOUT, PhaseKind, Progress
from econode.exec.summary import Summary
from econode.problem import Problem
from econode.schemas.jobs import JobShown
from econode.text.json_text import make_printable
from econode.text.quantities import format_cost, format_count
from econode.text.terminal import ScreenFilter, TerminalFilter
from econode.text.wording import Text

OWN_FAILURE_EXIT_CODE = 125
"""The exit code if Econode itself has failed, as with `docker run` and `timeout`."""
YES = ("y", "yes")
_NOTES_MAX = 100
_TERMINAL_SECONDS = 0.25
_SIGNAL_SECONDS = 5.0
_LOG_SECONDS = 15.0
_PROGRESS_STEP_BYTES = 256 << 10


class Display:
    """Thread-safe. Hold `lock` to keep several writes together.

    `print_line` shows one of Econode's own lines, which name options as the `interface` does.
    `summary` gathers the same facts for programs.
    """

    def __init__(
        self, print_line: Callable[[str], None], interface: Interface = Interface.CLI
    ) -> None:
        self.interface = interface
        self._print_line = print_line
        self.summary = Summary()
        self.lock = threading.RLock()
        self.terminals = [stream for stream in (STDOUT, STDERR) if os.isatty(stream)]
        self._is_raw = False
        self._filters: dict[int, TerminalFilter | ScreenFilter] = {
            stream: TerminalFilter() for stream in self.terminals
        }
        self._has_bar = self._is_mid_line = self._is_styled = False
        self._has_named_wait = False
        self._shown_s = time.monotonic()
        self._printed: set[Text] = set()
        self.closed_streams: set[int] = set()
        self.forward_signal: Callable[[int, float], bool] | None = None
        self.sent_signals: set[int] = set()

    def forward_signals(self, forward: Callable[[int, float], bool] | None) -> None:
        """`forward` gets a signal and a timeout, and says whether the command has got it."""
        self.forward_signal = forward

    def pass_signal(self, number: int) -> bool:
        """Whether a signal has reached the command."""
        if self.forward_signal is None:
            return False
        self.sent_signals.add(number)
        with suppress(Problem):  # the line is down
            return self.forward_signal(number, _SIGNAL_SECONDS)
        return False

    @contextmanager
    def use_screen(self) -> Iterator[None]:
        """Let the command draw on the whole terminal, which is in raw mode during the block."""
        self.reset_terminal()
        screen = self._filters[STDOUT] = ScreenFilter()
        self._is_raw = True
        try:
            yield
        finally:
            with self.lock, suppress(OSError):  # the terminal may be gone
                self._filters[STDOUT] = TerminalFilter()
                self._is_raw = False
                _write_all(STDOUT, screen.render_reset().encode())

    def write(self, stream: int, data: bytes) -> None:
        with self.lock:
            self._erase_bar()
            if stream in self._filters:
                data = self._filters[stream].feed(data).encode()
                self._is_styled |= b"\x1b" in data
            if data and (stream in self._filters or stream == STDERR):
                self._is_mid_line = not data.endswith(b"\n")
            if self._is_raw and stream == STDERR and stream in self.terminals:
                data = data.replace(b"\n", b"\r\n")
            _write_all(stream, data)

    def relay(self, stream: int, data: bytes, on_closed: Callable[[int], None]) -> None:
        """Write a command's output. If its reader has gone, as `head` does, drop it instead.

        `on_closed` is called once for such a stream, so that the command learns of it.
        """
        if stream in self.closed_streams:
            return
        try:
            self.write(stream, data)
        except BrokenPipeError:
            self.closed_streams.add(stream)
            self.sent_signals.add(signal.SIGPIPE)
            on_closed(stream)

    def word(self, text: Text) -> str:
        return word_text(self.interface, text)

    def print_status(self, message: Text) -> None:
        text = self.word(message)
        with (
            self.lock,
            suppress(BrokenPipeError),
        ):  # the files come also after `2>&1 | head`
            self.summary.notes.append(make_printable(text))
            del self.summary.notes[:-_NOTES_MAX]
            if self._is_raw:
                self.write(STDERR, f"\neconode: {make_printable(text)}\n".encode())
                return
            self.reset_terminal()
            self._print_line(f"econode: {text}")

    def report_failed_input(self, text: str, reason: Text) -> None:
        self.summary.failed_inputs[text] = self.word(reason)
        self.print_status(f"failed: {text}: " + reason)

    def report_problem(self, problem: Problem) -> None:
        self.note_problem(problem)
        self.reset_terminal()
        for line in problem.render().splitlines():
            self._print_line(line)

    def note_problem(self, problem: Problem) -> None:
        texts = {"type": problem.type, **problem.texts._asdict()}
        self.summary.error = {name: make_printable(self.word(x)) for name, x in texts.items()}

    def note_job(self, job: str, shown: JobShown | None = None) -> None:
        summary = self.summary
        summary.job = job
        summary.cost = shown.cost if shown else summary.cost
        if shown and shown.command:
            summary.partner = shown.command.seller
            summary.folder = summary.folder or shown.command.folder

    def note_state(self, exit_code: int | None, is_running: bool = False) -> None:
        self.summary.exit_code = exit_code
        self.summary.running = is_running

    def note_other_job(self) -> None:
        """Drop the outcome of a job that was fetched on the way."""
        self.note_state(None)
        self.summary.failed_inputs.clear()

    def note_stayed_home(self, omissions: Mapping[bytes, Enum]) -> None:
        self.summary.stayed_home = {
            os.fsdecode(path): why.name.lower().replace("_", "-")
            for path, why in sorted(omissions.items())
        }

    def note_folder(self, folder: str) -> None:
        self.summary.folder = folder

    def note_delivery(
        self, arrived: list[str], deleted: list[str], held: dict[str, str], failures: dict[str, str]
    ) -> None:
        """One call may fetch several jobs, such as those of a chain. The last word counts."""
        summary = self.summary
        changed = {*arrived, *deleted}
        summary.arrived = [x for x in summary.arrived if x not in changed] + arrived
        summary.deleted = [x for x in summary.deleted if x not in changed] + deleted
        summary.held = {x: y for x, y in summary.held.items() if x not in changed} | held
        earlier = {x: y for x, y in summary.not_delivered.items() if x not in changed}
        summary.not_delivered = earlier | failures

    def note_check(self, check: dict[str, Any]) -> None:
        self.summary.check = check

    def note_partner(self, peer: str) -> None:
        self.summary.partner = peer

    def announce_attended(self, job: str) -> None:
        """Called when a command's output is about to follow. A person has seen the job's id."""

    def announce_detached(self, job: str) -> None:
        self.write(STDOUT, f"{shorten(job)}\n".encode())

    def print_status_once(self, text: Text) -> None:
        with self.lock:
            if text not in self._printed:
                self._printed.add(text)
                self.print_status(text)

    def show_phase(self, seller: str, progress: Progress) -> None:
        """Say what a command waits for.

        A step of its preparation leaves no line behind, and only the first awaited file does.
        """
        line = f"{seller}: {progress.phase}"
        kind = progress.phase_kind
        if kind == PhaseKind.FILE and self._has_named_wait:
            self.show_progress(line)
        elif kind == PhaseKind.PREPARATION:
            self.show_progress(line, terminal_pause_s=0)
        else:
            self._has_named_wait |= kind == PhaseKind.FILE
            self.print_status(line)

    def show_progress(self, text: str, terminal_pause_s: float = _TERMINAL_SECONDS) -> None:
        is_terminal = STDERR in self.terminals
        if self._is_raw:
            return
        if time.monotonic() < self._shown_s + (terminal_pause_s if is_terminal else _LOG_SECONDS):
            return
        with self.lock:
            self._shown_s = time.monotonic()
            if not is_terminal:
                self.print_status(text)
                return
            self.reset_terminal()
            width = (os.get_terminal_size(STDERR).columns or 80) - 1
            _write_all(STDERR, make_printable(f"econode: {text}")[:width].encode())
            self._has_bar = True

    def restart_progress(self) -> None:
        """Show no progress of a step that ends quickly."""
        self._shown_s = time.monotonic()

    def reset_terminal(self) -> None:
        """Leave the terminal at the start of a line, in its own colours."""
        with self.lock:
            self._erase_bar()
            if self._is_styled:
                _write_all(self.terminals[-1], b"\x1b[0m")
            if self._is_mid_line:
                _write_all(STDERR, b"\n")
            self._is_mid_line = self._is_styled = False

    def _erase_bar(self) -> None:
        if self._has_bar:
            self._has_bar = False
            _write_all(STDERR, b"\r\x1b[K")

    def can_ask(self) -> bool:
        """Whether this command runs in the foreground of a terminal."""
        with suppress(OSError), open("/dev/tty", "r+b", 0) as terminal:
            return STDERR in self.terminals and os.tcgetpgrp(terminal.fileno()) == os.getpgrp()
        return False

    def ask(self, question: str) -> str:
        """Ask at the terminal, since standard input belongs to the command. Empty if it is gone."""
        # The lock keeps other threads' progress out of the question's line.
        with self.lock, suppress(OSError), open("/dev/tty", "r+b", 0) as terminal:
            self.reset_terminal()
            terminal.write(f"{question} ".encode())
            return terminal.readline().decode(errors="replace").strip().lower()
        return ""

    def discard_typed(self) -> None:
        """Drop what was typed for the command, so that it answers no question."""
        with suppress(OSError, termios.error), open("/dev/tty", "r+b", 0) as terminal:
            termios.tcflush(terminal, termios.TCIFLUSH)


class ProgressMeter:
    """Shows the bytes of one step so far. Without a display it shows nothing."""

    def __init__(self, display: Display | None, verb: str, total: int = 0) -> None:
        self._display = display
        self._verb = verb
        self._of_total = f" of {format_bytes(total)}" if total else ""
        self._done = self._shown = 0
        if display is not None:
            display.restart_progress()

    def add(self, size: int) -> None:
        self._done += size
        if self._display is not None and self._done > self._shown + _PROGRESS_STEP_BYTES:
            self._shown = self._done
            self._display.show_progress(f"{self._verb} {format_bytes(self._done)}{self._of_total}")


def make_reading_meter(display: Display, total: int) -> Callable[[int], None]:
    return ProgressMeter(display, "reading", total).add


def shorten(job: str) -> str:
    """The beginning of a job's id, which messages and a project's history use."""
    return job[:12]


def format_bytes(size: int) -> str:
    for unit, factor in (("GB", 10**9), ("MB", 10**6), ("kB", 10**3)):
        if size >= factor:
            return f"{size / factor:.1f} {unit}"
    return format_count(size, "byte")


def _write_all(stream: int, data: bytes) -> None:
    rest = memoryview(data)
    while rest:
        try:
            rest = rest[os.write(stream, rest) :]
        except BlockingIOError:
            select.select([], [stream], [])


def describe_cost(job: JobShown) -> str:
    return f"{format_cost(job.cost)} credits"
