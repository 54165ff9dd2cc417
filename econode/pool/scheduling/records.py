"""Keeps each seller's record of passed and failed checks, which decides how often it is checked.

The node stores the records. An Executor works on a copy, and reports its own findings back.

A check runs a seller's call again and compares the results. A seller is outvoted if other runs
agree on a different result. It is then a suspect, which needs more passed checks to be trusted.
"""

import os
import random
import threading
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, TypeVar

from econode.pool.scheduling.check_rate import ONE_IN_MAX, find_one_in

T = TypeVar("T")
_WEIGHT_SECONDS, _WEIGHT_MAX = 0.25, 10


class Records:
    """Chooses which results of a seller to check. Thread-safe.

    A seller that the node has not listed (older nodes list none) is checked at the lowest rate.
    """

    def __init__(self) -> None:
        self._lock, self._chance = threading.Lock(), random.Random(os.urandom(32))
        self._known: dict[str, tuple[int, bool]] = {}
        """For each seller: its number of passed checks, and whether it is a suspect."""
        self._passed = Counter[str]()
        self._failed: dict[str, str] = {}

    def is_trusted(self, seller: str) -> bool:
        return seller not in self._known or find_one_in(*self._known[seller]) == ONE_IN_MAX

    def draw(self, seller: str, results: Sequence[T], *, is_dear: bool = False) -> list[T]:
        """Choose a random sample of a seller's results to check.

        The more checks a seller has passed, the smaller the share of its results that is chosen.
        Each chosen result already counts as passed while the remaining ones are drawn. That is
        safe, because no result is used unless the whole sample passes. `is_dear` says that checks
        are costly; they then have the lowest rate, unless the seller is a suspect.
        """
        passed, is_suspect = self._known.get(seller, (None, False))
        is_rare, drawn = passed is None or (is_dear and not is_suspect), list[T]()
        mixed = list(results)
        if not (is_rare or self.is_trusted(seller)):
            self._chance.shuffle(mixed)
        for each in mixed:
            one_in = ONE_IN_MAX if is_rare else find_one_in((passed or 0) + len(drawn), is_suspect)
            if self._chance.random() * one_in < 1:
                drawn.append(each)
        return drawn

    def choose(self, results: Sequence[T]) -> T:
        """Pick one result at random, for a check that must happen."""
        return self._chance.choice(results)

    def note_passed(self, seller: str, seconds: float) -> None:
        """Count a passed check that took `seconds`.

        A long check cost both sides more, and counts as several.
        """
        weight = min(1 + int(seconds / _WEIGHT_SECONDS), _WEIGHT_MAX)
        with self._lock:
            if seller in self._known and seller not in self._failed:
                passed, is_suspect = self._known[seller]
                self._known[seller] = passed + weight, is_suspect
                self._passed[seller] += weight

    def note_failed(self, seller: str, *, is_outvoted: bool) -> None:
        """Record a failed check. Unless the seller `is_outvoted`, nobody knows who was wrong."""
        with self._lock:
            if seller in self._known:
                self._known[seller] = 0, is_outvoted or self._known[seller][1]
                del self._passed[seller]
                if is_outvoted or seller not in self._failed:
                    self._failed[seller] = "outvoted" if is_outvoted else "doubted"

    @property
    def has_news(self) -> bool:
        return bool(self._passed or self._failed)

    def read_news(self) -> dict[str, Any]:
        """Return the results of checks that were not yet reported to the node, as fields of `POST
        /v1/functions/sellers`."""
        with self._lock:
            news: dict[str, Any] = {"passed": dict(self._passed), "doubted": [], "outvoted": []}
            for seller, kind in self._failed.items():
                news[kind].append(seller)
            return news

    def update(self, told: dict[str, Any], sellers: Iterable[Any]) -> None:
        """Take over the node's records of `sellers`. `told` is the report from `read_news` that the
        node has just received, and that these records already include."""
        with self._lock:
            self._passed -= Counter(told["passed"])
            for kind in ("doubted", "outvoted"):
                for seller in (each for each in told[kind] if self._failed.get(each) == kind):
                    del self._failed[seller]
            for each in (each for each in sellers if each["peer"] not in self._failed):
                passed, was_suspect = self._known.get(each["peer"], (0, False))
                # The node ignores passes reported with an access token, so keep the local count.
                passed = max(each["passed"], passed * (was_suspect == each["suspect"]))
                self._known[each["peer"]] = passed, each["suspect"]
