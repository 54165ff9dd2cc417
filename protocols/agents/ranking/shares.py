"""Counts which sellers have delivered a buyer's results of one capability, period by period."""

from collections import Counter
from itertools import batched
from typing import NamedTuple

PERIODS_MAX = 32


class WorkPeriod(NamedTuple):
    """The results by seller that were delivered from `began_ms` until the next period."""

    began_ms: int
    results: Counter[bytes]


class WorkShares:
    """All deliveries so far, in periods of equally many. When the periods become too many,
    neighbours merge, so the history always reaches back to the first delivery."""

    def __init__(self) -> None:
        self.periods: list[WorkPeriod] = []
        self._period_size = 1
        self._room = 0
        """The deliveries that the last period still takes."""

    def note(self, seller: bytes, items: int, now_ms: int) -> None:
        """Count one delivery, of a single result or of a pack of `items`."""
        if not self._room:
            if len(self.periods) == PERIODS_MAX:
                self.periods = [
                    WorkPeriod(first.began_ms, first.results + second.results)
                    for first, second in batched(self.periods, 2, strict=True)
                ]
                self._period_size *= 2
            self.periods.append(WorkPeriod(now_ms, Counter()))
            self._room = self._period_size
        self._room -= 1
        self.periods[-1].results[seller] += items
