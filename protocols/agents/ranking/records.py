"""A buyer's record of one seller of one capability, and how often that seller is right now.

Sellers turn bad, and improve. So an estimate uses only the ratings since the seller's last change,
which is found anew after each rating.
"""

from collections.abc import Iterable, Sequence
from itertools import accumulate
from math import comb, isqrt
from typing import NamedTuple

import msgspec

from crdt.reputation import PPM

RATINGS_MAX = 128
"""The latest ratings that a record keeps, and the most answers that an estimate counts."""
_PACK_WEIGHT_MAX = 32
"""A pack counts as so many answers at most, so that one pack cannot outweigh all later ones."""
_CHANGE_ODDS = 1_000
"""A seller has changed if two rates explain its ratings so many times better than one does."""


class AnswerCounts(NamedTuple):
    """The numbers of right and of wrong answers."""

    right: int = 0
    wrong: int = 0

    @property
    def total(self) -> int:
        return self.right + self.wrong

    @property
    def mean_ppm(self) -> int:
        """The estimated share of right answers; a half without any ratings."""
        return PPM * (2 * self.right + 1) // (2 * self.total + 2)

    @property
    def error_ppm(self) -> int:
        """The standard error of `mean_ppm`."""
        return isqrt(self.mean_ppm * (PPM - self.mean_ppm) // (self.total + 2))

    @property
    def generous_ppm(self) -> int:
        """The share of right answers with the benefit of the doubt; 1 without a wrong one."""
        return PPM * (self.right + 2) // (self.total + 2)


def add_counts(parts: Iterable[AnswerCounts]) -> AnswerCounts:
    return AnswerCounts(*map(sum, zip(AnswerCounts(), *parts, strict=True)))


class ResultRating(msgspec.Struct, frozen=True, array_like=True):
    """The verdict on one result, or on the results of one pack. Only a rating that `is_public` is
    passed on to other buyers."""

    result: str
    counts: AnswerCounts
    is_public: bool = True


class TrackRecord(msgspec.Struct, kw_only=True):
    """A buyer's experience with one seller of one capability."""

    ratings: list[ResultRating] = []
    """The latest ratings and the latest public ones, the oldest first."""
    totals: AnswerCounts = AnswerCounts()
    """The counts of all ratings."""
    current: AnswerCounts = AnswerCounts()
    """The counts since the seller's last change."""
    rated_ms: int = 0
    delivered: int = 0
    unrated: int = 0
    """The inputs that the seller has got on trust since its last rating."""
    chosen_at: int = 0
    """The number of the capability's last input that was meant for this seller."""

    def rate(self, rating: ResultRating, earlier: AnswerCounts | None, now_ms: int) -> None:
        """Add a rating. It replaces the `earlier` counts of the same result, if there are any."""
        right, wrong = add_counts((self.totals, rating.counts))
        if earlier is None:
            self.ratings = _keep_latest([*self.ratings, rating])
            self.unrated = 0
        else:
            self.ratings = [rating if x.result == rating.result else x for x in self.ratings]
            right, wrong = max(0, right - earlier.right), max(0, wrong - earlier.wrong)
        self.totals = AnswerCounts(right, wrong)
        self.current = count_current([each.counts for each in self.ratings[-RATINGS_MAX:]])
        self.rated_ms = now_ms

    def count_public(self) -> AnswerCounts:
        return count_current([each.counts for each in self.ratings if each.is_public])

    @property
    def was_last_wrong(self) -> bool:
        return bool(self.ratings) and self.ratings[-1].counts.wrong > 0


def _keep_latest(ratings: list[ResultRating]) -> list[ResultRating]:
    """Private ratings must not push the public ones out, or any token could erase a complaint."""
    older, latest = ratings[:-RATINGS_MAX], ratings[-RATINGS_MAX:]
    places = sum(not each.is_public for each in latest)
    public = [each for each in older if each.is_public]
    return [*public[max(0, len(public) - places) :], *latest]


def count_current(ratings: Sequence[AnswerCounts]) -> AnswerCounts:
    """The sum of the `ratings`, which are in order, since the seller's last change."""
    newest = [_scale_down(each, _PACK_WEIGHT_MAX) for each in reversed(ratings)]
    rights = accumulate(each.right for each in newest)
    wrongs = accumulate(each.wrong for each in newest)
    sums = list(zip(rights, wrongs, strict=True))
    while sums:
        right, wrong = sums[-1]
        splits = [
            (_weigh_surprise(*late) * _weigh_surprise(right - late[0], wrong - late[1]), index)
            for index, late in enumerate(sums[:-1])
            if newest[index] != newest[index + 1]  # the best split never lies within a run
        ]
        if not splits or _CHANGE_ODDS * min(splits)[0] >= _weigh_surprise(right, wrong):
            return _scale_down(AnswerCounts(right, wrong), RATINGS_MAX)
        del sums[min(splits)[1] + 1 :]
    return AnswerCounts()


def _weigh_surprise(right: int, wrong: int) -> int:
    """One over the probability of a sequence of answers, at an unknown but constant rate."""
    return (right + wrong + 1) * comb(right + wrong, wrong)


def _scale_down(counts: AnswerCounts, total_max: int) -> AnswerCounts:
    if counts.total <= total_max:
        return counts
    wrong = (2 * counts.wrong * total_max + counts.total) // (2 * counts.total)
    return AnswerCounts(total_max - wrong, wrong)
