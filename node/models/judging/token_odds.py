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
_USUAL_TEMPERATURES = {0.1, 0.2, 0.3, 0.45, 0.6, 0.7, 0.85, 1.0, 1.3}
_PENALTIES = (1.0, 0.4, 0.15, 0.03)


class AnswerPosition(NamedTuple):
    """A place in an answer: the text `before` and `after` it, and the seller's `claim` there."""

    before: str
    after: str
    claim: Spread | None


class OddsReading(NamedTuple):
    """What a server may have done to its probabilities before it reported them.

    It has divided the logits by the `temperature`, and multiplied the odds of each token that has
    come before by the `penalty`.
    """

    temperature: float
    penalty: float


def measure_distance(claim: Spread, reference: Spread) -> float:
    """The summed difference of the likeliest claimed tokens' probabilities."""
    tokens = sorted(claim, key=claim.__getitem__, reverse=True)[:CLAIMED_TOKENS]
    # A claim of nothing but unlikely tokens must not look near.
    missed = max((odds for x, odds in reference.items() if x not in claim), default=0.0)
    if len(claim) < CLAIMED_TOKENS:  # the client has asked for fewer, so a close one may be missing
        missed -= min((reference.get(token, 0.0) for token in claim), default=0.0)
    return max(sum(abs(claim[x] - reference.get(x, 0.0)) for x in tokens), missed)


def list_readings(temperature: float | None) -> list[OddsReading]:
    """Without a `temperature` in its request, a server may take the model's own."""
    temperatures = _USUAL_TEMPERATURES if temperature is None else {1.0, min(temperature, 2) or 1.0}
    return [OddsReading(x, penalty) for x in temperatures for penalty in _PENALTIES]


def undo_sampling(
    spot: AnswerPosition, reference: Spread, prompt: str, by: OddsReading
) -> AnswerPosition:
    """The spot with the claim that such a server would have made before its sampling.

    The claim's sum is lost, as it is by `top_p`, so it gets that of the same tokens in `reference`.
    """
    if not spot.claim:
        return spot
    earlier = (prompt + spot.before).encode(errors="replace")
    odds = {
        token: value ** max(by.temperature, 0.0) / (by.penalty if token in earlier else 1)
        for token, value in spot.claim.items()
    }
    return spot._replace(claim=_scale(odds, sum(reference.get(x, 0.0) for x in odds)))


def _scale(spread: Spread, total: float) -> Spread:
    present = sum(spread.values()) or 1.0
    return {token: odds / present * total for token, odds in spread.items()}


def measure_gap(spot: AnswerPosition, reference: Spread, prompt: str) -> float | None:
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
    spots: Sequence[AnswerPosition], references: Sequence[Spread], prompt: str
) -> float | None:
    """The excess of an answer against another copy's spreads; None if they tell nothing."""
    pairs = list(zip(spots, references, strict=True))
    if distances := [measure_distance(x.claim, y) for x, y in pairs if x.claim]:
        return min(_EXCESS_MAX, fmean(distances) - _HONEST_DISTANCE)
    gaps = [gap for pair in pairs if (gap := measure_gap(*pair, prompt)) is not None]
    return min(_EXCESS_MAX, fmean(gaps) - _HONEST_GAP) if gaps else None


def compute_least_excess(
    spots: Sequence[AnswerPosition],
    references: Sequence[Spread],
    prompt: str,
    temperature: float | None,
) -> float:
    """The excess under the reading that suits the seller best, for all spots at once."""
    pairs = list(zip(spots, references, strict=True))
    undone = ([undo_sampling(*x, prompt, by) for x in pairs] for by in list_readings(temperature))
    return min(compute_excess(each, references, prompt) or 0.0 for each in (spots, *undone))


def do_agree(one: Sequence[Spread], other: Sequence[Spread]) -> bool:
    """Whether two copies' spreads for the same spots are as near as honest ones."""
    return fmean(map(measure_distance, one, other, strict=False)) <= _HONEST_DISTANCE
