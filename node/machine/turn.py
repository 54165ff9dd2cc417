"""The stopwatch for a pack (a task with many inputs) that is paid by its run time.

A seller's worker process alternates between the packs of different buyers. A turn is one period in
which a pack has the worker, and the stopwatch runs only during this pack's turns.
"""

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import trio

OVERRUN = "overrun"
"""The failure reason of a run that was stopped because its pack used up its allowed time."""


class Turn:
    """Adds up one pack's run time over its turns, against the limit `allowance_s`.

    The caller uses `measure` only around the buyer's code, so waiting, fetching files and building
    an environment do not count.
    """

    def __init__(self, allowance_s: float) -> None:
        self._allowance_s, self._used_s = allowance_s, 0.0
        self._since_s: float | None = None
        self.must_end = trio.Event()
        """Set when another buyer is waiting; no further input of this pack is begun in this
        turn.
        """
        self.on_worker: Callable[[], None] = lambda: None
        """Called when the pack has been given a worker process."""
        self.may_freeze = False
        """Whether the buyer waits for a frozen pack. Buyers of release 0.3.0 do not."""
        self._frozen_by: set[str] = set()
        self._is_measuring = False

    @property
    def is_frozen(self) -> bool:
        return bool(self._frozen_by)

    def set_frozen(self, cause: str, is_frozen: bool) -> None:
        """Add or remove a cause for which the pack's processes and this stopwatch stand still."""
        if is_frozen:
            self._frozen_by.add(cause)
        else:
            self._frozen_by.discard(cause)
        self._restart()

    def _restart(self) -> None:
        self._used_s = self.used_s
        is_running = self._is_measuring and not self.is_frozen
        self._since_s = trio.current_time() if is_running else None

    @property
    def used_s(self) -> float:
        return self._used_s + (0 if self._since_s is None else trio.current_time() - self._since_s)

    @property
    def is_over(self) -> bool:
        return self.used_s >= self._allowance_s

    def read_ms(self) -> int:
        return max(0, math.ceil(1_000 * self.used_s))

    def deduct(self, held_s: float) -> None:
        """Leave out time in which the seller's own programs have kept the pack waiting."""
        self._used_s -= held_s

    def rewind(self, used_s: float) -> None:
        """Reset the watch to an earlier reading, because the later results were discarded."""
        self._used_s = used_s

    @contextmanager
    def measure(self) -> Iterator[None]:
        self._is_measuring = True
        self._restart()
        try:
            yield
        finally:
            self._is_measuring = False
            self._restart()
