"""The result types of the experiment on collusion, which its table and its figure share.

A scenario is an attack on reputation by an attacker's sellers (sybils), and its control is the same
run without the attack. A scheme is one way to compute reputation scores.
"""

from collections.abc import Sequence
from statistics import median

import msgspec

STRIDE = 2
"""Epochs between two readings of the scores."""


class CollusionRun(msgspec.Struct, frozen=True):
    """The measurements of one scenario with one seed. Its lists hold mean scores in ppm, read after
    every STRIDE epochs.
    """

    scenario: str
    seed: int
    bonded: int
    spent: int
    """Credits that the attack cost: fees, and what others were paid."""
    snapshots: int
    sybils: dict[str, list[float]]
    """The mean score of the attacker's sellers, by scheme; a seller counts once per offer
    (slot)."""
    honest: dict[str, list[float]]
    wins: dict[str, float]
    """The share of honest buyers' auctions that the attacker won in the run's second half, by
    scheme.
    """


class SeedSpread(msgspec.Struct, frozen=True):
    """The distribution of one measurement over all seeds."""

    median: float
    low: float
    """The 5th percentile; `high` is the 95th."""
    high: float


class AttackResult(msgspec.Struct, frozen=True):
    """The effect of one attack under one scheme, compared with its control. Scores are in ppm."""

    scenario: str
    scheme: str
    bonded: int
    rater_bond: int
    spent: SeedSpread
    snapshots: SeedSpread
    sybils: SeedSpread
    gained: SeedSpread
    """The score that the attacker's average seller gained."""
    gained_per_bonded: SeedSpread
    """The score that all the attacker's sellers gained together, per credit that it bonded."""
    gained_per_spent: SeedSpread | None
    honest: SeedSpread
    honest_lost: SeedSpread
    wins: SeedSpread
    wins_gained: SeedSpread


def spread(values: Sequence[float]) -> SeedSpread:
    """Median and the 5th and 95th percentile (nearest rank) of some values."""
    ordered = sorted(values)
    last = len(ordered) - 1
    return SeedSpread(
        median=_round(median(ordered)),
        low=_round(ordered[round(0.05 * last)]),
        high=_round(ordered[round(0.95 * last)]),
    )


def _round(value: float) -> float:
    return float(f"{value:.6g}")
