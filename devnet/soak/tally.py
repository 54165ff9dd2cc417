"""Counts the outcomes of the soak test's user actions (chores), which many threads run at once."""

import threading
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass, field

FINDINGS_MAX = 200


class Wrong(Exception):
    """Something happened that must never happen, whichever nodes were killed meanwhile."""


@dataclass(slots=True)
class ChoreCount:
    """One chore. `refused`: number of problems by type; `moved_s`: when it last succeeded."""

    done: int = 0
    refused: Counter[str] = field(default_factory=Counter)
    moved_s: float = field(default_factory=time.monotonic)
    longest_s: float = 0.0
    """The longest time without a success."""

    def note_wait(self) -> None:
        self.longest_s = max(self.longest_s, time.monotonic() - self.moved_s)


class ChoreTally:
    """The counts of all chores, and the findings (failures of the test). Thread-safe."""

    def __init__(self) -> None:
        self.findings: list[str] = []
        self._counts: dict[str, ChoreCount] = {}
        self._lock = threading.Lock()

    def begin(self, chore: str) -> None:
        with self._lock:
            self._counts[chore] = ChoreCount()

    def succeed(self, chore: str) -> None:
        with self._lock:
            count = self._counts[chore]
            count.done += 1
            count.note_wait()
            count.moved_s = time.monotonic()

    def refuse(self, chore: str, kind: str) -> None:
        with self._lock:
            count = self._counts[chore]
            count.refused[kind] += 1
            count.note_wait()

    def find(self, what: str) -> None:
        """Record a finding."""
        with self._lock:
            if len(self.findings) < FINDINGS_MAX:
                self.findings.append(what)

    def list_counts(self) -> Iterator[tuple[str, ChoreCount]]:
        with self._lock:
            return iter(sorted(self._counts.items()))
