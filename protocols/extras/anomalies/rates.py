"""Finds subjects (accounts) whose rate of some event, such as failing a task, differs from the
others' by more than chance explains.

A trial is one occasion on which the event could happen, and a hit is a trial in which it did.
"""

from bisect import bisect_left
from collections import deque
from collections.abc import Iterator
from dataclasses import dataclass
from typing import Final

from protocols.extras.anomalies.robust import PPM, is_too_few, is_too_many

TRIALS_KEPT_MAX: Final = 128
"""Only this many of a subject's newest trials count."""
SUBJECTS_MAX: Final = 4_096
"""The most subjects tracked for one rate; the one without a trial for longest is dropped."""


@dataclass(frozen=True, slots=True)
class Unusual:
    """A subject with `hits` in its newest `trials`, from `since_ms` on. `usual_ppm` is the rate
    that it was compared with.
    """

    subject: bytes
    hits: int
    trials: int
    usual_ppm: int
    since_ms: int


class TrialRates:
    """The newest trials of each subject, each with its time and whether it was a hit."""

    def __init__(self) -> None:
        self._trials: dict[bytes, deque[tuple[int, bool]]] = {}

    def note(self, subject: bytes, time_ms: int, is_hit: bool) -> None:
        trials = self._trials.pop(subject, None)
        if trials is None:
            trials = deque(maxlen=TRIALS_KEPT_MAX)
            if len(self._trials) >= SUBJECTS_MAX:
                del self._trials[next(iter(self._trials))]
        trials.append((time_ms, is_hit))
        self._trials[subject] = trials

    def find_high(self, *, trials_min: int, floor_ppm: int) -> Iterator[Unusual]:
        """Yield the subjects with too many hits to be chance. The expected rate is the median rate
        of the other subjects, or `floor_ppm` if that is higher.
        """
        for subject, trials, usual_ppm in self._compare(trials_min):
            usual_ppm = max(usual_ppm, floor_ppm)
            hits = [time_ms for time_ms, is_hit in trials if is_hit]
            if is_too_many(len(hits), len(trials), usual_ppm):
                yield Unusual(subject, len(hits), len(trials), usual_ppm, hits[0])

    def find_low(self, *, trials_min: int, share_ppm: int = PPM) -> Iterator[Unusual]:
        """Yield the subjects with too few hits to be chance. The expected rate is the fraction
        `share_ppm` of the median rate of the other subjects.
        """
        for subject, trials, usual_ppm in self._compare(trials_min):
            usual_ppm = usual_ppm * share_ppm // PPM
            hits = sum(is_hit for _, is_hit in trials)
            if is_too_few(hits, len(trials), usual_ppm):
                since_ms, _ = trials[0]
                yield Unusual(subject, hits, len(trials), usual_ppm, since_ms)

    def _compare(self, trials_min: int) -> Iterator[tuple[bytes, deque[tuple[int, bool]], int]]:
        """Yield each subject that has at least `trials_min` trials, with its trials and the median
        rate of all other such subjects (0 if there are none).
        """
        counted = {key: trials for key, trials in self._trials.items() if len(trials) >= trials_min}
        rates = {
            key: sum(hit for _, hit in trials) * PPM // len(trials)
            for key, trials in counted.items()
        }
        ranked = sorted(rates.values())
        for subject in sorted(counted):
            middle = (len(ranked) - 2) // 2
            usual_ppm = 0
            if middle >= 0:
                # Take the median without this subject: if its own rate sorts at or before that
                # index, the median is one position later.
                if bisect_left(ranked, rates[subject]) <= middle:
                    middle += 1
                usual_ppm = ranked[middle]
            yield subject, counted[subject], usual_ppm
