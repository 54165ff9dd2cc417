"""Tallies the sellers' answers to a voted task, and how far each seller agrees with the others.

It is a pure function on integers: the committee's members compute it to pay the voters, and anybody
can repeat it. The order of the votes does not matter. The winning answer is the one with the most
weight (in a tie the first option, or the first text), or the weighted lower median of numbers.

Votes are weighted equally, by reputation, or by skill. Skill is Dawid and Skene's estimate with one
accuracy for each voter: answers and accuracies are estimated from each other for a fixed number of
rounds. No voter weighs more than twice the median voter. Without this bound, a few colluding voters
that agree on everything would appear the most skilled.
"""

from bisect import bisect_left, bisect_right
from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass

from crdt.facts.votes import PPM, VoteTerms
from protocols.tasks.votes.answers import Answer

ROUNDS = 8
"""The rounds of estimating skill. The work is at most ROUNDS * 256 questions * 15 voters."""
WEIGHT_RATIO = 2
"""The heaviest vote weighs at most this many times the median one."""
OPEN_OPTIONS = 10
"""The number of options that the estimate of skill assumes for numbers and texts."""
CHANCE_SINCE = 8
"""With at least this many questions in a task, agreement by chance is not paid."""
AGREED_MIN_PPM = 250_000
"""A voter whose agreement, after subtracting chance, is below this share is not paid."""
_LOG_BITS = 16


@dataclass(frozen=True, slots=True)
class WeightedVote:
    """One voter's answers; `weight_ppm` is its weight by reputation."""

    party: bytes
    weight_ppm: int
    answers: tuple[Answer, ...]


@dataclass(frozen=True, slots=True)
class VoteCount:
    """A tally: the winning `answers`, and `sure_ppm`, the mean share of the weight that supports
    them. `agreed_ppm` is each voter's agreement with the others, in the order of the voters' keys.
    The log records it as `AnswersCounted`.
    """

    answers: tuple[Answer, ...]
    sure_ppm: int
    agreed_ppm: tuple[int, ...]


Cast = Sequence[tuple[Answer, int]]
"""All answers to one question, each with its weight."""


def compute_weight(score_ppm: int) -> int:
    """The weight of a voter with this reputation: a newcomer has half that of the best."""
    return PPM + score_ppm * (WEIGHT_RATIO - 1)


def count_votes(
    terms: VoteTerms, votes: Sequence[WeightedVote], *, is_bounded: bool = True
) -> VoteCount:
    """Tally the `votes`, which must be of different parties.

    `is_bounded` is false for ledgers without the rule `bounded_agreement`.
    """
    votes = sorted(votes, key=lambda vote: vote.party)
    tolerance = terms.form.tolerance if terms.form.kind == "number" else None
    rows = [_unify_spelling(row) for row in zip(*(vote.answers for vote in votes), strict=True)]
    weights = _choose_weights(terms, votes, rows, tolerance)
    casts = [tuple(zip(row, weights, strict=True)) for row in rows]
    answers = tuple(_choose_winner(cast, tolerance) for cast in casts)
    total = sum(weights)
    support_ppm = sum(
        sum(weight for answer, weight in cast if _agree(answer, winner, tolerance)) * PPM // total
        for cast, winner in zip(casts, answers, strict=True)
    )
    agreed = _compute_agreed(casts, len(votes), tolerance, is_bounded)
    return VoteCount(answers, support_ppm // terms.questions, agreed)


def _choose_weights(
    terms: VoteTerms,
    votes: Sequence[WeightedVote],
    rows: Sequence[Sequence[Answer]],
    tolerance: int | None,
) -> list[int]:
    if terms.weights == "reputation":
        return [vote.weight_ppm for vote in votes]
    equal = [1] * len(votes)
    if terms.weights == "equal":
        return equal
    wrong_options = (len(terms.form.options) or OPEN_OPTIONS) - 1
    weights = equal
    for _ in range(ROUNDS):
        right = [0] * len(votes)
        for row in rows:
            winner = _choose_winner(tuple(zip(row, weights, strict=True)), tolerance)
            for index, answer in enumerate(row):
                right[index] += _agree(answer, winner, tolerance)
        former = weights
        weights = _weigh_skill(right, len(rows), wrong_options)
        if weights == former:
            break
    return weights


def _weigh_skill(right: Sequence[int], questions: int, wrong_options: int) -> list[int]:
    """Each voter's weight, from its number of `right` answers: the log-odds that it gives the right
    answer rather than one particular wrong answer.
    """
    odds = [
        max(0, compute_log2((correct + 1) * wrong_options) - compute_log2(questions - correct + 1))
        for correct in right
    ]
    weight_max = WEIGHT_RATIO * sorted(odds)[(len(odds) - 1) // 2]
    return [min(weight, weight_max) for weight in odds] if weight_max else [1] * len(odds)


def compute_log2(number: int) -> int:
    """The binary logarithm of a positive integer in 65536ths, rounded down."""
    whole = number.bit_length() - 1
    mantissa = (number << _LOG_BITS) >> whole
    fraction = 0
    for _ in range(_LOG_BITS):
        mantissa = mantissa * mantissa >> _LOG_BITS
        fraction <<= 1
        if mantissa >> (_LOG_BITS + 1):
            mantissa = mantissa >> 1
            fraction = fraction | 1
    return (whole << _LOG_BITS) | fraction


def _unify_spelling(row: Sequence[Answer]) -> Sequence[Answer]:
    """Replace texts that differ only in the case of A-Z by their most common spelling."""
    spellings = Counter(answer for answer in row if isinstance(answer, str))
    if len(spellings) < 2:
        return row
    best: dict[bytes, str] = {}
    for text in sorted(spellings, key=lambda text: (-spellings[text], text)):
        best.setdefault(text.encode().lower(), text)
    return [best[answer.encode().lower()] if isinstance(answer, str) else answer for answer in row]


def _agree(one: Answer, other: Answer, tolerance: int | None) -> bool:
    if one is None or other is None:
        return False
    if tolerance is None:
        return one == other
    return abs(int(one) - int(other)) <= tolerance


def _choose_winner(cast: Cast, tolerance: int | None) -> Answer:
    """The winning answer to one question; None where nobody answered."""
    if tolerance is not None:
        return _find_medians(cast)[0]
    tally = _tally(cast)
    if tally:
        return min(tally, key=lambda answer: (-tally[answer], answer))
    return None


def _tally(cast: Cast) -> dict[Answer, int]:
    tally: dict[Answer, int] = {}
    for answer, weight in cast:
        if answer is not None:
            tally[answer] = tally.get(answer, 0) + weight
    return tally


def _find_medians(cast: Cast) -> tuple[Answer, Answer]:
    """The lower and the upper weighted median."""
    numbers = sorted((int(answer), weight) for answer, weight in cast if answer is not None)
    total = sum(weight for _, weight in numbers)
    cumulative = 0
    for index, (number, weight) in enumerate(numbers):
        cumulative += weight
        if 2 * cumulative == total and index + 1 < len(numbers):
            return number, numbers[index + 1][0]
        if 2 * cumulative >= total:
            return number, number
    return None, None


# --- who is paid -------------------------------------------------------------------------------


def _compute_agreed(
    casts: Sequence[Cast], parties: int, tolerance: int | None, is_bounded: bool
) -> tuple[int, ...]:
    """For each party the share of its answers with which the others agree."""
    if tolerance is None:
        references = [_list_others_majorities(cast) for cast in casts]
    else:
        references = [_list_others_medians(cast, tolerance) for cast in casts]
    shares = []
    for party in range(parties):
        mine = [cast[party][0] for cast in casts]
        others = [reference[party] for reference in references]
        if is_bounded:
            # Answers to questions that the others skipped would inflate the agreement by chance.
            mine = [None if other is None else own for own, other in zip(mine, others, strict=True)]
        shares.append(_compare(mine, others, tolerance))
    return tuple(shares)


def _compare(mine: Sequence[Answer], others: Sequence[Answer], tolerance: int | None) -> int:
    """A party's agreement with the others, in ppm. From CHANCE_SINCE questions on, the agreement
    expected by chance is subtracted, so a constant or random answer earns nothing.
    """
    asked = sum(other is not None for other in others)
    if not asked:
        return 0
    right = sum(_agree(a, b, tolerance) for a, b in zip(mine, others, strict=True))
    if asked < CHANCE_SINCE:
        return right * PPM // asked
    by_chance = _count_pairs(mine, others, tolerance)  # agreeing pairs, out of asked * asked
    if by_chance == asked * asked:
        return PPM
    beyond = (right * asked - by_chance) * PPM // (asked * asked - by_chance)
    return beyond if beyond >= AGREED_MIN_PPM else 0


def _list_others_majorities(cast: Cast) -> list[Answer]:
    """For each party, the majority answer of the others; in a tie, its own answer wins."""
    tally = _tally(cast)
    ranked = sorted((-weight, answer) for answer, weight in tally.items() if weight)[:2]
    majorities: list[Answer] = []
    for own_answer, weight in cast:
        rival = next((answer for _, answer in ranked if answer != own_answer), None)
        rival_weight = tally.get(rival, 0)
        support = tally[own_answer] - weight if own_answer is not None else 0
        majorities.append(own_answer if support and support >= rival_weight else rival)
    return majorities


def _list_others_medians(cast: Cast, tolerance: int) -> list[Answer]:
    """For each party, the weighted median of the others' numbers. If the lower and the upper median
    differ, the upper one is taken only if it agrees with the party's own number.
    """
    medians = []
    for index, (own_answer, _) in enumerate(cast):
        low, high = _find_medians((*cast[:index], *cast[index + 1 :]))
        medians.append(high if _agree(own_answer, high, tolerance) else low)
    return medians


def _count_pairs(own: Sequence[Answer], others: Sequence[Answer], tolerance: int | None) -> int:
    """The number of agreeing pairs of one of `own` and one of `others`, across all questions."""
    if tolerance is None:
        counts = Counter(others)
        return sum(counts[answer] for answer in own if answer is not None)
    numbers = sorted(int(other) for other in others if other is not None)
    return sum(
        bisect_right(numbers, int(answer) + tolerance)
        - bisect_left(numbers, int(answer) - tolerance)
        for answer in own
        if answer is not None
    )
