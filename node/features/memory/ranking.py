"""Orders the notes that a search found, and divides the result slots between insiders (trusted
authors, and the writers of a group) and outsiders (all other authors).

Outsiders may be strangers, so their share of the results is capped. A thread is a sequence of
related notes, such as a conversation, and a note's speaker is who said it. A row is a note's number
in the database.
"""

from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass
from itertools import chain, zip_longest
from math import inf
from typing import NamedTuple

_THREAD_WEIGHT = _SPEAKER_WEIGHT = _MEANING_WEIGHT = 0.5
_PLACES_FOR_ONE_OUTSIDER = 5
_JUDGED_MATCHES = 10
_KEPT_MATCHES = 3
_KEPT_WEIGHT = 0.9 * _MEANING_WEIGHT
"""The best few matches by words stay close behind the nearest note by meaning: the model may not
know their word or their language, or may not have embedded them yet."""


class Overlap(NamedTuple):
    """How many of a question's words a note has, and their share of the weight of all its words."""

    words: int
    coverage: float


Measure = Callable[[list[int]], Mapping[int, Overlap]]


class Candidate(NamedTuple):
    """A note that matches a question, with its score by words or by meaning."""

    row: int
    score: float
    circle: int
    """Identifies the authors who share threads with this note's author: all insiders have one
    circle, and each outsider has its own.
    """
    thread: str | None
    speaker: str
    """The normalised words of the speaker's name, separated by spaces."""


@dataclass(frozen=True, slots=True)
class Found:
    """A result of a search. Scores never increase along a list of results."""

    row: int
    score: float
    coverage: float = 0.0


def rank(
    by_words: Sequence[Candidate],
    by_meaning: Sequence[Candidate],
    words: set[str],
    measure: Measure | None = None,
) -> list[Candidate]:
    """Merge the matches by words and by meaning, each given best first, into one ranking.

    A note gets a bonus from the best note of its thread, and another if the question's `words` name
    its speaker.
    """
    weight = _weigh_words(by_words, measure) if measure and by_words and by_meaning else 1.0
    scores = {each.row: weight * each.score / by_words[0].score for each in by_words}
    for each in by_meaning:
        low = by_meaning[-1].score
        high = by_meaning[0].score
        nearness = (each.score - low) / (high - low) if high > low else 1.0
        scores[each.row] = scores.get(each.row, 0.0) + _MEANING_WEIGHT * nearness
    for each in by_words[:_KEPT_MATCHES]:
        scores[each.row] = max(scores[each.row], _KEPT_WEIGHT * each.score / by_words[0].score)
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


def _weigh_words(by_words: Sequence[Candidate], measure: Measure) -> float:
    """The weight of the matches by words, beside those by meaning.

    Their scores are relative to the best one, however poor that is. If none shares more than one
    word with the question, that may be chance, unless the word is most of the question.
    """
    overlaps = measure([each.row for each in by_words[:_JUDGED_MATCHES]]).values()
    if any(each.words > 1 for each in overlaps):
        return 1.0
    return max(each.coverage for each in overlaps) ** 2


def take_turns(outsiders: Iterable[Sequence[Candidate]], k: int) -> list[Candidate]:
    """Take at most `k` notes from the outsiders in turn, each one's best first, so that an author
    with many notes cannot crowd out the others."""
    return [each for turn in zip_longest(*outsiders) for each in turn if each is not None][:k]


def share_places(
    insiders: Sequence[Candidate], outsiders: Sequence[Candidate], fits: Mapping[int, float], k: int
) -> list[Found]:
    """Merge the two lists into at most `k` results. Outsiders get at most a fifth of the slots,
    plus any that insiders leave empty.

    The scores of the two lists cannot be compared. So an outsider's note is placed behind as many
    insiders' notes as match the question at least as well, according to `fits`, which gives by row
    the weighted share of the question's words in a note.
    """
    share = 0 if k == 1 else -(-k // _PLACES_FOR_ONE_OUTSIDER)
    placed = [(place, 1, 0.0, each) for place, each in enumerate(insiders)]
    for each in outsiders[: max(share, k - len(insiders))]:
        place = sum(fits[other.row] >= fits[each.row] for other in insiders)
        placed.append((place, 0, -fits[each.row], each))
    found = []
    score = inf
    for place, _, _, note in sorted(placed, key=lambda each: each[:3])[:k]:
        score = min(score, insiders[place].score if place < len(insiders) else note.score)
        found.append(Found(note.row, score, fits.get(note.row, 0.0)))
    return found


def _name_thread(note: Candidate) -> object:
    """The key by which notes of one thread are grouped for the thread's bonus. An outsider's notes
    are grouped apart, so that it gains no bonus by writing into another author's thread.
    """
    return note.row if note.thread is None else (note.circle, note.thread)
