"""Keeps each seller's record of passed and failed checks, which decides how often it is checked.

The node stores the records. An Executor works on a copy, and reports its own findings back.

A check runs a seller's call again and compares the results. A seller is outvoted if other runs
agree on a different result. It is then a suspect, which needs more passed checks to be proven,
that is, to be checked at the lowest rate.
"""

import random
from collections import Counter
from collections.abc import Iterable, Sequence
from typing import Any, TypeVar

from econode.functions.scheduling.check_rate import CHECK_INTERVAL_MAX, compute_check_interval

T = TypeVar("T")
_SECONDS_PER_WEIGHT = 0.25
_WEIGHT_MAX = 10


def compute_check_weight(seconds: float) -> int:
    """The number of passes that a check counts as. A long one has cost both sides more."""
    return min(1 + int(seconds / _SECONDS_PER_WEIGHT), _WEIGHT_MAX)


class Records:
    """Chooses which results of a seller to check. Sellers must not be able to predict `rng`.

    A seller that the node has not listed is checked at the lowest rate.
    """

    def __init__(self, rng: random.Random) -> None:
        self._rng = rng
        self._records: dict[str, tuple[int, bool]] = {}
        """For each seller: its number of passed checks, and whether it is a suspect."""
        self._unreported_passes = Counter[str]()
        self._unreported_failures: dict[str, str] = {}

    def is_proven(self, seller: str) -> bool:
        return (
            seller not in self._records
            or compute_check_interval(*self._records[seller]) == CHECK_INTERVAL_MAX
        )

    def is_suspect(self, seller: str) -> bool:
        if self.is_proven(seller):
            return False
        _, is_suspect = self._records[seller]
        return is_suspect

    def draw_sample(
        self, seller: str, items: Sequence[T], pending: int, interval_min: float
    ) -> list[T]:
        """Choose a random sample of a seller's items to check, at most one in `interval_min`.

        The more checks a seller has passed, the smaller the share. The `pending` checks and those
        drawn here count as passed, or a big seller's whole first wave would be run twice.
        """
        if self.is_proven(seller):
            interval = max(CHECK_INTERVAL_MAX, interval_min)
            return [item for item in items if self._rng.random() * interval < 1]
        passed, is_suspect = self._records[seller]
        drawn: list[T] = []
        for item in self._rng.sample(items, len(items)):
            interval = max(
                compute_check_interval(passed + pending + len(drawn), is_suspect), interval_min
            )
            if self._rng.random() * interval < 1:
                drawn.append(item)
        return drawn

    def choose(self, results: Sequence[T]) -> T:
        """Pick one result at random, for a check that must happen."""
        return self._rng.choice(results)

    def note_passed(self, seller: str, seconds: float) -> None:
        """Count a passed check that took `seconds`."""
        weight = compute_check_weight(seconds)
        if seller in self._records and seller not in self._unreported_failures:
            passed, is_suspect = self._records[seller]
            self._records[seller] = passed + weight, is_suspect
            self._unreported_passes[seller] += weight

    def note_failed(self, seller: str, *, is_outvoted: bool) -> None:
        """Record a failed check. Unless the seller `is_outvoted`, nobody knows who was wrong."""
        if seller in self._records:
            _, was_suspect = self._records[seller]
            self._records[seller] = 0, is_outvoted or was_suspect
            del self._unreported_passes[seller]
            if is_outvoted or seller not in self._unreported_failures:
                self._unreported_failures[seller] = "outvoted" if is_outvoted else "doubted"

    @property
    def has_unreported_checks(self) -> bool:
        return bool(self._unreported_passes or self._unreported_failures)

    def make_report(self) -> dict[str, Any]:
        """Return the results of checks that were not yet reported to the node, as fields of `POST
        /v1/functions/sellers`."""
        report: dict[str, Any] = {
            "passed": dict(self._unreported_passes),
            "doubted": [],
            "outvoted": [],
        }
        for seller, kind in self._unreported_failures.items():
            report[kind].append(seller)
        return report

    def update(self, report: dict[str, Any], sellers: Iterable[Any]) -> None:
        """Take over the node's records of `sellers`. `report` has the results of checks that the
        node has just received, and that these records already include."""
        self._unreported_passes -= Counter(report["passed"])
        for kind in ("doubted", "outvoted"):
            for seller in (
                peer for peer in report[kind] if self._unreported_failures.get(peer) == kind
            ):
                del self._unreported_failures[seller]
        for record in sellers:
            if record["peer"] in self._unreported_failures:
                continue
            passed, was_suspect = self._records.get(record["peer"], (0, False))
            if was_suspect != record["suspect"]:
                passed = 0
            # The node ignores passes reported with an access token, so keep the local count.
            self._records[record["peer"]] = max(record["passed"], passed), record["suspect"]
