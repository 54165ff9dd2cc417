"""The watch that tells a user when a request waits for a committee that is unreachable.

A waiting request blocks its thread or task, so one background thread asks the node about all
requests of a client that take long. It ends when none is under way.
"""

import os
import threading
import time
from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field
from typing import Any, NamedTuple

UNREACHABLE_CODES = ("members-away", "members-paused", "committee-stalled", "awaits-partners")
"""The codes of a status's `trading` that say that the committee orders nothing for now."""
KEYS_MAX = 32
"""The most requests that the node is asked about at a time."""
_FIRST_POLL_S = 0.75
_POLL_S = 2.0
_TICK_S = 0.25


class Outage(NamedTuple):
    """The reason why a committee orders nothing, and the log position at which it has stopped."""

    reason: str
    position: int


FindOutage = Callable[[str, Sequence[str]], Outage | None]
"""A function that gets a committee and idempotency keys, and returns the outage for which one of
those requests waits. Without keys, it returns any outage of that committee."""


@dataclass(eq=False)
class CommitteeWait:
    """A request under way with the idempotency `key`; without one, a wait for the log to go on."""

    committee: str
    key: str | None = None
    due_s: float = field(default_factory=lambda: time.monotonic() + _FIRST_POLL_S)
    pid: int = field(default_factory=os.getpid)

    def note_progress(self) -> None:
        self.due_s = time.monotonic() + _FIRST_POLL_S


class CommitteeWatch:
    """The watch over one client's waits. It calls `tell` once for each outage that delays any.

    There is no lock, which a fork could inherit while it is held. So threads must use only atomic
    operations on its fields.
    """

    def __init__(self, find_outage: FindOutage, tell: Callable[[str], None]) -> None:
        self._find_outage = find_outage
        self._tell = tell
        self._waits: set[CommitteeWait] = set()
        self._told_positions: dict[str, int] = {}
        self._thread: threading.Thread | None = None

    def __reduce__(self) -> tuple[Any, ...]:
        return type(self), (self._find_outage, self._tell)

    @contextmanager
    def cover(self, wait: CommitteeWait) -> Iterator[None]:
        """Watch `wait` during the block."""
        self._waits.add(wait)
        try:
            self._start()
            yield
        finally:
            self._waits.discard(wait)

    def _start(self) -> None:
        running = self._thread
        if running is None or not running.is_alive():  # a fork leaves it behind
            thread = threading.Thread(target=self._run, name="econode-committee", daemon=True)
            self._thread = thread
            with suppress(RuntimeError):  # Python is exiting, and the request must still be sent
                thread.start()

    def _run(self) -> None:
        while self._thread is threading.current_thread():
            time.sleep(_TICK_S)
            if waits := self._list_own_waits():
                self._poll([wait for wait in waits if wait.due_s <= time.monotonic()])
                continue
            self._thread = None
            if self._list_own_waits():  # one began just now, and took this thread for running
                self._start()

    def _list_own_waits(self) -> list[CommitteeWait]:
        return [wait for wait in self._waits.copy() if wait.pid == os.getpid()]

    def _poll(self, due: list[CommitteeWait]) -> None:
        """Ask about the waits of one committee that are due longest. Others follow a tick later."""
        if not due:
            return
        due.sort(key=lambda wait: wait.due_s)
        committee, has_key = due[0].committee, bool(due[0].key)
        alike = [wait for wait in due if (wait.committee, bool(wait.key)) == (committee, has_key)]
        asked = alike[:KEYS_MAX] if has_key else alike
        outage = self._find_outage(committee, [wait.key for wait in asked if wait.key])
        for wait in asked:
            wait.due_s = time.monotonic() + _POLL_S
        if outage is not None and self._told_positions.get(committee) != outage.position:
            self._told_positions[committee] = outage.position
            self._tell(
                f"waiting for the committee: {outage.reason}. `econode status` says what to do"
            )
