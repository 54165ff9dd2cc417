"""Shows a command's output, and Econode's own lines on standard error."""

import os
import select
import threading
import time
from collections import defaultdict
from collections.abc import Collection, Mapping

from node.commands.common import hint, make_printable
from node.folders.delivery import (
    CHANGED_HERE,
    MAY_RUN_AS_CODE,
    REPLACES_USER_FILE,
    UNKNOWN_FILE_KIND,
    Report,
)
from node.folders.scanning import RESULTS_FOLDER
from node.text.quantities import format_count
from node.text.terminal import TerminalFilter
from protocols.programs.manifest import Kind
from protocols.programs.messages import STDERR, STDOUT

_PATHS_SHOWN_MAX = 5
_TERMINAL_SECONDS = 0.25
_LOG_SECONDS = 15.0
_PROGRESS_STEP_BYTES = 256 << 10


class Display:
    """Thread-safe. Hold `lock` to keep several writes together."""

    def __init__(self) -> None:
        self.lock = threading.RLock()
        self.terminals = [stream for stream in (STDOUT, STDERR) if os.isatty(stream)]
        self._filters = {stream: TerminalFilter() for stream in self.terminals}
        self._has_bar = self._is_mid_line = self._is_styled = False
        self._shown_s = time.monotonic()
        self._printed: set[str] = set()

    def write(self, stream: int, data: bytes) -> None:
        with self.lock:
            self._erase_bar()
            if stream in self._filters:
                data = self._filters[stream].feed(data).encode()
                self._is_styled |= b"\x1b" in data
            if data and (stream in self._filters or stream == STDERR):
                self._is_mid_line = not data.endswith(b"\n")
            _write_all(stream, data)

    def print_status(self, text: str) -> None:
        with self.lock:
            self.reset_terminal()
            hint(f"econode: {text}", False)

    def print_status_once(self, text: str) -> None:
        with self.lock:
            if text not in self._printed:
                self._printed.add(text)
                self.print_status(text)

    def show_progress(self, text: str) -> None:
        is_terminal = STDERR in self.terminals
        if time.monotonic() < self._shown_s + (_TERMINAL_SECONDS if is_terminal else _LOG_SECONDS):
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

    def report_unapplied(self, report: Report, job: str) -> None:
        if report.refused:
            self.print_status(f"not delivered: {describe_reasons(report.refused)}")
        if report.set_aside:
            reasons = set(report.set_aside.values())
            text = f"set aside in {RESULTS_FOLDER}/{job}: {describe_reasons(report.set_aside)}."
            if not reasons.isdisjoint((UNKNOWN_FILE_KIND, REPLACES_USER_FILE)):
                text += " Any data arrives in a folder that --outputs names."
            if MAY_RUN_AS_CODE in reasons:
                text += " Code and pickles arrive after `econode peers --trust`."
            overwrite_note = ", over your own versions" if CHANGED_HERE in reasons else ""
            self.print_status(
                f"{text} To apply them{overwrite_note}: econode job fetch {job} --accept"
            )


class Meter:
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


def summarize_paths(paths: Collection[bytes]) -> str:
    listed = ", ".join(map(os.fsdecode, sorted(paths)[:_PATHS_SHOWN_MAX]))
    more = len(paths) - _PATHS_SHOWN_MAX
    return f"{listed} and {more:,} more" if more > 0 else listed


def describe_reasons(reasons: Mapping[bytes, str]) -> str:
    paths = defaultdict(list)
    for path, reason in reasons.items():
        paths[reason].append(path)
    return "; ".join(f"{summarize_paths(paths[reason])} ({reason})" for reason in sorted(paths))


def describe_changes(report: Report) -> str:
    written = [entry.path for entry in report.applied if entry.kind is not Kind.DELETED]
    deleted = [entry.path for entry in report.applied if entry.kind is Kind.DELETED]
    parts = [f"wrote {summarize_paths(written)}"] if written else []
    if deleted:
        parts.append(f"deleted {summarize_paths(deleted)}")
    if report.set_aside:
        parts.append(f"{format_count(len(report.set_aside), 'change')} set aside")
    return "; ".join(parts) or "no file changed"
