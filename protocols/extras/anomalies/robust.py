"""Robust statistics in integers: medians that outliers do not move, and exact binomial tails.

Sources: median absolute deviation and its factor 1.4826, Hampel 1974, Leys et al. 2013; the
binomial tail as a test of a rate, Clopper, Pearson 1934.
"""

from collections.abc import Sequence
from math import comb
from typing import Final

PPM: Final = 1_000_000
SPREADS: Final = 8
"""A value within this many robust standard deviations of the median counts as usual. A symmetric
distribution is unlikely to exceed that, as long as fewer than half its values are outliers.
"""
UNLIKELY: Final = 1_000_000
"""An outcome with a probability below 1/UNLIKELY is not attributed to chance. With thousands of
subjects tested every minute, that still gives about one false alarm a day.
"""


def compute_median(values: Sequence[int]) -> int:
    """The median of at least one value; for an even count, the lower of the middle two."""
    return sorted(values)[(len(values) - 1) // 2]


def find_high(values: Sequence[int], *, slack: int, slack_ppm: int) -> int:
    """The highest value that counts as usual: the median plus SPREADS robust standard deviations.

    Equal values have no spread, so the margin above the median is at least `slack`, and at least
    the fraction `slack_ppm` of the median.
    """
    median = compute_median(values)
    deviation = compute_median([abs(value - median) for value in values])
    margin = SPREADS * deviation * 14_826 // 10_000  # 1.4826 scales it to a standard deviation
    return median + max(margin, slack, median * slack_ppm // PPM)


def find_low(values: Sequence[int], *, slack: int, slack_ppm: int) -> int:
    """The lowest usual value: as far below the median as `find_high` is above it."""
    median = compute_median(values)
    return 2 * median - find_high(values, slack=slack, slack_ppm=slack_ppm)


def is_too_many(hits: int, trials: int, ppm: int) -> bool:
    """True when `hits` or more of `trials` have a chance of less than one in UNLIKELY, if each is a
    hit with a chance of `ppm` millionths: the exact binomial tail."""
    if hits * PPM <= trials * ppm:
        return False
    return _is_unlikely(range(hits, trials + 1), trials, ppm)


def is_too_few(hits: int, trials: int, ppm: int) -> bool:
    """Like `is_too_many`, for `hits` or fewer."""
    if hits * PPM >= trials * ppm:
        return False
    return _is_unlikely(range(hits + 1), trials, ppm)


def _is_unlikely(counts: range, trials: int, ppm: int) -> bool:
    tail = sum(comb(trials, k) * ppm**k * (PPM - ppm) ** (trials - k) for k in counts)
    return bool(tail * UNLIKELY < PPM**trials)
