"""Shows the progress of long work on large files, such as a backup, on standard error."""

import contextlib
import math
import sys
import time
from collections import deque
from collections.abc import Callable, Iterator
from contextvars import ContextVar

from econode.text.quantities import render_duration

SHOWN_BYTES_MIN = 8 << 20
"""No progress is shown for fewer bytes: the work would end before anybody could read it."""
LINE_S = 15.0
"""The least time between two lines of progress where there is no terminal."""
_SAMPLE_INTERVAL_S = 0.25
_SAMPLES_MAX = 40
SHOW_BESIDE_BAR: ContextVar[Callable[[str], None] | None] = ContextVar("note", default=None)
"""The function that shows a text next to the current progress bar; None without a bar."""


@contextlib.contextmanager
def show_progress(as_json: bool) -> Iterator[Callable[[str, int, int], None]]:
    """Yield a callback (label, bytes done, total bytes) that draws a progress bar.

    The total is 0 if it is unknown. Nothing is drawn without a terminal.
    """
    if as_json or not sys.stderr.isatty():
        yield lambda label, done, total: None
        return
    from rich.console import Console
    from rich.progress import BarColumn, DownloadColumn, Progress, TextColumn

    columns = (TextColumn("{task.description}"), BarColumn(), DownloadColumn())
    with Progress(*columns, console=Console(stderr=True), transient=True) as progress:
        bar = progress.add_task("", total=None, visible=False)

        def update(label: str, done: int, total: int) -> None:
            progress.update(
                bar,
                description=label,
                completed=done,
                total=total or None,
                visible=max(done, total) >= SHOWN_BYTES_MIN,
            )

        yield update


class TransferMeter:
    """Formats a transfer's progress (bytes, recent rate, time left), and passes the text to
    `show`.
    """

    def __init__(
        self, show: Callable[[str], None], read_seconds: Callable[[], float] = time.monotonic
    ) -> None:
        self._show = show
        self._now = read_seconds
        self._label = ""
        self._samples = deque[tuple[float, int]](maxlen=_SAMPLES_MAX)

    def tell(self, label: str, done: int, total: int) -> None:
        """Report `done` of `total` bytes under the label `label`. `total` is 0 if it is unknown."""
        now_s = self._now()
        samples = self._samples
        if label != self._label:
            self._label = label
            samples.clear()
        if samples:
            last_s, last_done = samples[-1]
            if done < last_done:  # the transfer began again
                samples.clear()
            elif now_s - last_s < _SAMPLE_INTERVAL_S:
                return
        samples.append((now_s, done))
        if len(samples) == 1 or max(done, total) < SHOWN_BYTES_MIN:
            return
        first_s, first_done = samples[0]
        rate = (done - first_done) / (now_s - first_s)
        of_total = f" of {total / 1e6:.0f}" if total else ""
        text = f"{label} {done / 1e6:.0f}{of_total} MB, {rate / 1e6:.1f} MB/s"
        if rate and total > done:
            text += f", {render_duration(1_000 * math.ceil((total - done) / rate))} left"
        self._show(text)


@contextlib.contextmanager
def show_transfer() -> Iterator[Callable[[str, int, int], None]]:
    """Yield a callback (label, bytes done, total bytes) that shows a transfer's progress.

    The text appears beside the current progress bar, or else on a line of its own. Without a
    terminal a line is printed every LINE_S seconds.
    """
    printed_s = time.monotonic()
    width = 0

    def write(text: str) -> None:
        nonlocal printed_s, width
        if sys.stderr.isatty():
            sys.stderr.write(f"{text:{width}}\r" if text or width else "")
            sys.stderr.flush()
            width = len(text)
        elif text and time.monotonic() - printed_s >= LINE_S:
            printed_s = time.monotonic()
            sys.stderr.write(f"progress: {text}\n")

    show = SHOW_BESIDE_BAR.get() or write
    try:
        yield TransferMeter(show).tell
    finally:
        show("")
