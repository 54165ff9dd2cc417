"""The stopwatch for a pack (a task with many inputs) that is paid by its run time.

A seller's worker process alternates between the packs of different buyers. A turn is one period in
which a pack has the worker, and the stopwatch runs only during this pack's turns.

A turn can be frozen. A runner supports that by running the buyer's code inside `PackTurns.control`,
and by timing its limits with `PackTurns.read_clock_s`.
"""

import math
from collections.abc import Callable, Iterator
from contextlib import contextmanager

import trio

OVERRUN = "overrun"
"""The failure reason of a run that was stopped because its pack used up its allowed time."""


class PackTurns:
    """Adds up one pack's run time over its turns, against the limit `allowance_s`.

    The caller uses `measure` only around the buyer's code, so waiting, fetching files and building
    an environment do not count.
    """

    def __init__(self, allowance_s: float) -> None:
        self._allowance_s = allowance_s
        self._used_s = 0.0
        self._running_since_s: float | None = None
        self.must_end = trio.Event()
        """Set when another buyer is waiting; no further input of this pack is begun in this
        turn.
        """
        self.on_worker: Callable[[], None] = lambda: None
        """Called when the pack has been given a worker process."""
        self.awaits_files = False
        """Whether an input is suspended until its buyer sends a file. No further one is begun."""
        self.may_freeze = False
        """Whether the buyer waits for a frozen pack, as it does for one that is paid as it runs."""
        self._freeze_causes: set[str] = set()
        self._is_measuring = False
        self._freeze: Callable[[bool], None] | None = None
        self._thawed = trio.Event()
        self._frozen_since_s = self._frozen_s = self._deducted_s = 0.0

    @property
    def is_frozen(self) -> bool:
        return bool(self._freeze_causes)

    def set_frozen(self, cause: str, is_frozen: bool) -> None:
        """Add or remove a cause for which the pack's processes and this stopwatch stand still."""
        was_frozen = self.is_frozen
        if is_frozen:
            self._freeze_causes.add(cause)
        else:
            self._freeze_causes.discard(cause)
        if self.is_frozen == was_frozen:
            return
        if is_frozen:
            self._frozen_since_s = trio.current_time()
            self._thawed = trio.Event()
        else:
            self._frozen_s += trio.current_time() - self._frozen_since_s
            self._thawed.set()
        self._restart_stopwatch()
        if self._freeze is not None:
            self._freeze(is_frozen)

    @contextmanager
    def control(self, freeze: Callable[[bool], None]) -> Iterator[None]:
        """Call `freeze` with `is_frozen` now, and at each change during the block.

        `freeze` stops or continues all processes of the run, and must not block.
        """
        freeze(self.is_frozen)
        self._freeze = freeze
        try:
            yield
        finally:
            self._freeze = None

    async def wait_until_thawed(self) -> None:
        while self.is_frozen:
            await self._thawed.wait()

    @property
    def frozen_s(self) -> float:
        """The total time for which the pack has been frozen."""
        current_s = trio.current_time() - self._frozen_since_s if self.is_frozen else 0.0
        return self._frozen_s + current_s

    def read_clock_s(self) -> float:
        """A clock for time limits, which stands still while the pack is frozen.

        If the buyer waits (`may_freeze`), it also leaves out the time given to `deduct`.
        """
        held_s = self._deducted_s if self.may_freeze else 0.0
        return trio.current_time() - self.frozen_s - held_s

    def _restart_stopwatch(self) -> None:
        self._used_s = self.used_s
        is_running = self._is_measuring and not self.is_frozen
        self._running_since_s = trio.current_time() if is_running else None

    @property
    def used_s(self) -> float:
        return self._used_s + (
            0 if self._running_since_s is None else trio.current_time() - self._running_since_s
        )

    @property
    def is_over(self) -> bool:
        return self.used_s >= self._allowance_s

    def read_ms(self) -> int:
        return max(0, math.ceil(1_000 * self.used_s))

    def deduct(self, held_s: float) -> None:
        """Leave out time in which the seller's own programs have kept the pack waiting."""
        self._used_s -= held_s
        self._deducted_s += held_s

    def rewind(self, used_s: float) -> None:
        """Reset the watch to an earlier reading, because the later results were discarded."""
        self._used_s = used_s

    @contextmanager
    def measure(self) -> Iterator[None]:
        self._is_measuring = True
        self._restart_stopwatch()
        try:
            yield
        finally:
            self._is_measuring = False
            self._restart_stopwatch()
