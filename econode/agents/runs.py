"""Shares the state of a running task between threads: its program's standard error, its progress
and its cancellation. Needs only the standard library."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from contextvars import ContextVar
from functools import partial

HIRER_HEADER = "econode-hirer"
"""The header of an order that names the run which makes it; see `Control`."""
TAIL_BYTES_MAX = 64 << 10
"""How many bytes are kept from the end of a run's standard error."""


class Tail:
    """A thread-safe buffer of the last bytes of a stream. Offsets count from the stream's start."""

    def __init__(self) -> None:
        self._buffer = bytearray()
        self._lock = threading.Lock()
        self.end = 0

    def write(self, data: bytes) -> None:
        with self._lock:
            self._buffer += data[-TAIL_BYTES_MAX:]
            del self._buffer[:-TAIL_BYTES_MAX]
            self.end += len(data)

    def read(self, offset: int, size_max: int = TAIL_BYTES_MAX) -> tuple[int, bytes]:
        """Return (start offset, bytes) for the buffered data from `offset` on, up to `size_max`
        bytes."""
        with self._lock:
            first = self.end - len(self._buffer)
            start = min(max(offset, first), self.end)
            return start, bytes(self._buffer[start - first : start - first + size_max])


class Control:
    """Holds the log and the progress of one running task, and lets another thread cancel the run.

    `task` is the task's id in hex, or empty if the run has no task. `hirer` is the node's name for
    the run, which goes with each order that the run makes.
    """

    def __init__(self, task: str = "", hirer: str = "") -> None:
        self.task = task
        self.hirer = hirer
        self.errors = Tail()
        self._progress_ppm = 0
        self.read_progress: Callable[[], int] = lambda: self._progress_ppm
        self.report: Callable[[int], None] = partial(setattr, self, "_progress_ppm")
        """`read_progress` and `report` get and set the progress, in millionths. A run in another
        process replaces both."""
        self.emit: Callable[[bytes], None] = lambda _: None
        """A callback that receives each piece of the result as it is produced, if the program
        streams its result."""
        self.file_sizes: tuple[int, int] | None = None
        """If the program reads and writes files: the sizes of its input and its output, in
        bytes."""
        self.is_cancelled = False
        self._lock = threading.RLock()
        self._stop: Callable[[], object] | None = None

    def cancel(self) -> None:
        """Cancel the run. Safe to call from any thread."""
        with self._lock:
            self.is_cancelled = True
            stop = self._stop
            self._stop = None
            if stop is not None:
                stop()

    @contextmanager
    def stopped_by(self, stop: Callable[[], object]) -> Iterator[None]:
        """Register `stop` to be called once if the run is cancelled during the `with` block."""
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
        """Mark this object's task as the one that the current thread runs during the `with` block,
        so that the thread's progress reports and error output are recorded for that task.

        Inside the block, `get_control` returns this object.
        """
        token = _current.set(self)
        try:
            yield
        finally:
            _current.reset(token)

    @contextmanager
    def as_only(self) -> Iterator[None]:
        """Like `as_current`, in a process that runs one task at a time. It then also holds for the
        threads that the function starts."""
        _only[:] = [self]
        try:
            with self.as_current():
                yield
        finally:
            _only.clear()


_current: ContextVar[Control] = ContextVar("run")
_only: list[Control] = []


def get_control() -> Control:
    """Return the `Control` (log, progress and cancellation) of the task that this thread runs, or
    an unused one if the thread runs no task."""
    return find_control() or Control()


def find_control() -> Control | None:
    return _current.get(None) or next(iter(_only), None)


def progress(percent: float) -> None:
    """Report the progress of the running task, for its buyer to see with `econode task logs`.

    Call it from the thread that runs your offered function. Outside a task it does nothing.

    Args:
        percent: The progress, from 0 to 100. Values outside that range are clamped.
    """
    is_number = percent == percent  # false for NaN
    millionths = int(min(max(percent, 0), 100) * 10_000) if is_number else 0
    get_control().report(millionths)
