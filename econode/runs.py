"""State of one run that other threads use while it lasts: its standard error, its progress, and the
means to cancel it. Needs only the standard library."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial

TAIL_BYTES_MAX = 64 << 10
"""Of a run's standard error, the end that is kept."""


class Tail:
    """The end of a stream of bytes. Offsets count from the stream's start."""

    def __init__(self) -> None:
        self._kept, self._lock = bytearray(), threading.Lock()
        self.end = 0

    def write(self, data: bytes) -> None:
        with self._lock:
            self._kept += data[-TAIL_BYTES_MAX:]
            del self._kept[:-TAIL_BYTES_MAX]
            self.end += len(data)

    def read(self, offset: int, size_max: int = TAIL_BYTES_MAX) -> tuple[int, bytes]:
        """The bytes kept from `offset` on, and the offset at which they begin."""
        with self._lock:
            first = self.end - len(self._kept)
            start = min(max(offset, first), self.end)
            return start, bytes(self._kept[start - first : start - first + size_max])


class Control:
    """One run of a served program. `task` is its task's id in hex, or empty."""

    def __init__(self, task: str = "") -> None:
        self.task, self.errors = task, Tail()
        self._progress_ppm = 0
        self.read_progress: Callable[[], int] = lambda: self._progress_ppm
        self.report: Callable[[int], None] = partial(setattr, self, "_progress_ppm")
        """These two get and set the progress in ppm. A run in another process replaces them."""
        self.is_cancelled = False
        self._lock = threading.RLock()
        self._stop: Callable[[], object] | None = None

    def cancel(self) -> None:
        """End the run, from any thread."""
        with self._lock:
            self.is_cancelled = True
            stop, self._stop = self._stop, None
            if stop is not None:
                stop()

    @contextmanager
    def stopped_by(self, stop: Callable[[], object]) -> Iterator[None]:
        """Within the block, cancelling calls `stop`, once."""
        try:
            with self._lock:
                self._stop = stop
                if self.is_cancelled:
                    self.cancel()
            yield
        finally:
            with self._lock:
                self._stop = None

    @contextmanager
    def as_current(self) -> Iterator[None]:
        """Within the block, `get_control` returns this one in this thread."""
        token = _current.set(self)
        try:
            yield
        finally:
            _current.reset(token)


_current: ContextVar[Control] = ContextVar("run")


def get_control() -> Control:
    """The control of the run that this thread does; outside a run, one that nobody else has."""
    return _current.get(None) or Control()


def progress(percent: float) -> None:
    """Report how far the run is, from 0 to 100, from the thread that called the function. The buyer
    sees it with `econode task logs`. Outside a run it does nothing."""
    get_control().report(int(min(max(percent, 0), 100) * 10_000) if percent == percent else 0)
