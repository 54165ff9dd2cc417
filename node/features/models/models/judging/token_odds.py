"""Measures how far two copies of a model differ at one place in an answer.

A *spread* has the probabilities of the likeliest next tokens. Each measure is scaled to an
*excess*, which is negative on average between honest copies. docs/adr/0137-judging-answers.md has
the reasons for the numbers.
"""

import math
from collections.abc import Mapping, Sequence
from statistics import fmean
from typing import NamedTuple

Spread = Mapping[bytes, float]
CLAIMED_TOKENS = 5
"""A seller names so many tokens for each of its own."""
_HONEST_DISTANCE, _HONEST_GAP = 0.21, 0.12
_GAP_MAX = 1.0
_EXCESS_MAX = 0.3
"""No single answer decides."""


class Spot(NamedTuple):
    """A place in an answer: the text `before` and `after` it, and the seller's `claim` there."""

    before: str
    after: str
    claim: Spread | None


class Sampling(NamedTuple):
    """How a request has its tokens drawn. One that `is_narrowed` allows only the likeliest."""

    temperature: float = 1.0
    is_narrowed: bool = False


_PLAIN_SAMPLING = Sampling()


def measure_distance(claim: Spread, reference: Spread, by: Sampling = _PLAIN_SAMPLING) -> float:
    """The summed difference of the likeliest claimed tokens' probabilities.

    Some servers report probabilities after the request's sampling, so the nearest reading counts.
    """
    tokens = sorted(claim, key=claim.__getitem__, reverse=True)[:CLAIMED_TOKENS]
    readings = [reference]
    if by.temperature != 1 and by.temperature >= 0.05:
        powers = {token: odds ** (1 / by.temperature) for token, odds in reference.items()}
        readings.append(_scale(powers, 1.0))
    if by.is_narrowed:
        claimed = sum(claim[token] for token in tokens)
        readings += [_scale({x: each.get(x, 0.0) for x in tokens}, claimed) for each in readings]
    # A claim of nothing but unlikely tokens must not look near.
    missed = max((odds for x, odds in reference.items() if x not in claim), default=0.0)
    if len(claim) < CLAIMED_TOKENS:  # the client has asked for fewer, so a close one may be missing
        missed -= min((reference.get(token, 0.0) for token in claim), default=0.0)
    distances = (sum(abs(claim[x] - reading.get(x, 0.0)) for x in tokens) for reading in readings)
    return max(min(distances), missed)


def _scale(spread: Spread, total: float) -> Spread:
    present = sum(spread.values()) or 1.0
    return {token: odds / present * total for token, odds in spread.items()}


def measure_gap(spot: Spot, reference: Spread, prompt: str) -> float | None:
    """How much less likely a greedy answer's next token is than the best one, as a logarithm.

    None if the best token has come before, since a server's penalty may then have put it back.
    """
    best = max(reference, key=reference.__getitem__)
    after = spot.after.encode()
    fitting = [odds for token, odds in reference.items() if token and after.startswith(token)]
    if fitting and max(fitting) == reference[best]:
        return 0.0
    if best.decode(errors="replace") in prompt + spot.before:
        return None
    return min(_GAP_MAX, math.log(reference[best] / max(fitting))) if fitting else _GAP_MAX


def compute_excess(
    spots: Sequence[Spot], references: Sequence[Spread], by: Sampling, prompt: str
) -> float | None:
    """The excess of an answer against another copy's spreads; None if they tell nothing."""
    pairs = list(zip(spots, references, strict=True))
    if distances := [measure_distance(x.claim, y, by) for x, y in pairs if x.claim]:
        return min(_EXCESS_MAX, fmean(distances) - _HONEST_DISTANCE)
    gaps = [gap for pair in pairs if (gap := measure_gap(*pair, prompt)) is not None]
    return min(_EXCESS_MAX, fmean(gaps) - _HONEST_GAP) if gaps else None


def do_agree(one: Sequence[Spread], other: Sequence[Spread]) -> bool:
    """Whether two copies' spreads for the same spots are as near as honest ones."""
    return fmean(map(measure_distance, one, other, strict=False)) <= _HONEST_DISTANCE
