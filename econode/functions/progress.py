"""Shows the user the progress of an Executor's calls, with a progress bar and warnings."""

import shutil
import sys
import threading
import time
import traceback
import warnings
from collections.abc import Callable
from concurrent.futures import CancelledError, Future
from contextlib import suppress
from typing import Any

from econode.functions.calls import CallFuture

_DRAW_SECONDS = 0.5
_BAR_CHARS = 20
_visible_bars: set["ExecutorProgress"] = set()


def erase_bars() -> None:
    """Erase the progress bars so that other text can be printed. They are redrawn below it."""
    for bar in _visible_bars.copy():
        bar.erase()


def _write_stderr(text: str) -> None:
    with suppress(OSError, ValueError):  # a closed terminal must not end the job
        sys.stderr.write(text)
        sys.stderr.flush()


def show_line(text: str) -> None:
    erase_bars()
    _write_stderr(f"{text}\n")


def warn(text: str) -> None:
    """Issue a warning. It is not raised even if warnings are errors, since the job must go on."""
    erase_bars()
    with suppress(Warning):
        warnings.warn_explicit(text, UserWarning, "<econode.Executor>", 0, __name__)


class Warner:
    """Gives each warning of one Executor once."""

    def __init__(self) -> None:
        self._issued: dict[str, object] = {}

    def __call__(self, text: str, topic: str = "") -> None:
        """Warn with `text`, unless a warning with the same `topic` (or text) was already given."""
        token = object()  # `setdefault` is atomic, so only one thread gets its own token back
        if self._issued.setdefault(topic or text, token) is token:
            warn(text)


def is_interactive() -> bool:
    """Whether a person is likely to see standard error: it is a terminal or a notebook's cell."""
    return "ipykernel" in sys.modules or (sys.stderr is not None and sys.stderr.isatty())


class ExecutorProgress:
    """Counts an Executor's calls, and draws the bar.

    `describe` returns further text for the bar; with None no bar is shown.
    """

    def __init__(self, describe: Callable[[], str] | None) -> None:
        self._describe = describe
        self._callbacks = self._record_ended_call, self._on_done
        """Bound once, since each object of a waiting call adds work for the garbage collector."""
        self._changed = threading.Condition()
        self._submitted = self._ended = self._failed = self._cancelled = 0
        self._counts = {"done": 0, "failed": 0}
        self._last_error = ""
        self._began_s = 0.0
        self._ended_before_bar = 0
        self._width = 0

    def count(self) -> dict[str, Any]:
        return {**self._counts, "total": self._submitted, "reason": self._last_error}

    def follow(self, future: CallFuture) -> None:
        """Count a submitted call, and count it again when its future ends.

        A result is counted just before the future gets it, so that the bar has finished its line
        before the program can print the last result.
        """
        future.before_result, on_done = self._callbacks
        Future.add_done_callback(future, on_done)  # needs no unblocked signals
        with self._changed:
            if self._ended == self._submitted:
                self._began_s, self._ended_before_bar = time.monotonic(), self._ended
                self._failed = self._cancelled = 0
                if self._describe is not None:
                    threading.Thread(
                        target=self._redraw_until_done, args=(self._began_s,), daemon=True
                    ).start()
            self._submitted += 1

    def _on_done(self, future: Future[Any]) -> None:
        # The future's own method would count as the program's reading of the result.
        if future.cancelled() or isinstance(error := Future.exception(future), CancelledError):
            self._record_ended_call(is_cancelled=True)
        elif error is not None:
            self._last_error = "".join(traceback.format_exception_only(error)).strip()
            self._record_ended_call(has_failed=True)

    def _record_ended_call(self, *, is_cancelled: bool = False, has_failed: bool = False) -> None:
        with self._changed:
            self._cancelled += is_cancelled
            if not is_cancelled:
                self._counts["failed" if has_failed else "done"] += 1
            self._ended += 1
            self._failed += has_failed
            if self._ended == self._submitted:
                if self._width:
                    self._write_bar("\n")
                self._changed.notify_all()

    def wait(self) -> None:
        """Return once all calls so far have ended."""
        with self._changed:
            self._changed.wait_for(lambda: self._ended == self._submitted)

    def erase(self) -> None:
        with self._changed:
            _visible_bars.discard(self)
            _write_stderr(f"\r{'':<{self._width}}\r")

    def _redraw_until_done(self, began_s: float) -> None:
        with self._changed:
            while not self._changed.wait_for(
                lambda: self._ended == self._submitted or self._began_s != began_s, _DRAW_SECONDS
            ):
                self._write_bar("")

    def _write_bar(self, end: str) -> None:
        assert self._describe is not None
        ended = self._ended - self._ended_before_bar
        total = self._submitted - self._ended_before_bar
        done = ended - self._cancelled
        left = total - ended
        seconds = time.monotonic() - self._began_s
        filled = _BAR_CHARS * done // total
        parts = [f"[{'#' * filled:<{_BAR_CHARS}}] {done}/{total}", f"{seconds:.0f} s"]
        if done and left:
            parts.append(f"about {seconds * left / done:.0f} s left")
        if self._failed:
            parts.append(f"{self._failed} failed")
        if self._cancelled:
            parts.append(f"{self._cancelled} cancelled")
        parts.append(self._describe())
        columns = shutil.get_terminal_size((120, 1)).columns
        line = ", ".join(parts)[: columns - 1]
        if end:
            _visible_bars.discard(self)
        else:
            _visible_bars.add(self)
        _write_stderr(f"\r{line:<{self._width}}{end}")
        self._width = 0 if end else len(line)
