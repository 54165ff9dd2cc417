"""Orders the notes that a search found, and shares the places between trusted and other authors."""

from collections.abc import Iterable, Sequence
from dataclasses import dataclass
from itertools import chain, zip_longest
from typing import NamedTuple

_THREAD_WEIGHT = _SPEAKER_WEIGHT = _MEANING_WEIGHT = 0.5
_PLACES_FOR_ONE_OTHER = 5


class Candidate(NamedTuple):
    """A note that matches a question, with its score by words or by meaning."""

    row: int
    score: float
    author: int
    thread: str | None
    speaker: str
    """The speaker's terms, with spaces between them."""


@dataclass(frozen=True, slots=True)
class Found:
    """A result of a search. Scores are comparable only among trusted notes, or within an author."""

    row: int
    score: float
    is_trusted: bool


def rank(
    by_words: Sequence[Candidate], by_meaning: Sequence[Candidate], words: set[str]
) -> list[Candidate]:
    """Both lists, each given best first, as one. A note gains from the best of its thread, and if
    the question's `words` name its speaker."""
    scores = {each.row: each.score / by_words[0].score for each in by_words}
    for each in by_meaning:
        low, high = by_meaning[-1].score, by_meaning[0].score
        nearness = (each.score - low) / (high - low) if high > low else 1.0
        scores[each.row] = scores.get(each.row, 0.0) + _MEANING_WEIGHT * nearness
    notes = {each.row: each for each in chain(by_words, by_meaning)}.values()
    best: dict[object, float] = {}
    for each in notes:
        best[_name_thread(each)] = max(best.get(_name_thread(each), 0.0), scores[each.row])
    ranked = []
    for each in notes:
        score = scores[each.row] + _THREAD_WEIGHT * best[_name_thread(each)]
        if each.speaker and words.issuperset(each.speaker.split()):
            score *= 1 + _SPEAKER_WEIGHT
        ranked.append(each._replace(score=score))
    return sorted(ranked, key=lambda each: (-each.score, each.row))


def share_places(
    trusted: Sequence[Candidate], others: Iterable[Sequence[Candidate]], k: int
) -> list[Found]:
    """At most `k` results: the trusted first, then a fifth of the places for the others, who take
    turns. Each side fills the places that the other leaves."""
    turns = [each for turn in zip_longest(*others) for each in turn if each is not None]
    reserved = min(round(k / _PLACES_FOR_ONE_OTHER), len(turns))
    first = trusted[: k - reserved]
    return [
        *(Found(each.row, each.score, True) for each in first),
        *(Found(each.row, each.score, False) for each in turns[: k - len(first)]),
    ]


def _name_thread(note: Candidate) -> object:
    """A thread belongs to one author, so that nobody gains by joining another's."""
    return note.row if note.thread is None else (note.author, note.thread)
