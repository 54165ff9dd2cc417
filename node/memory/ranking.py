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
_SLOTS_PER_OUTSIDER = 5
_JUDGED_MATCHES = 10
_PROTECTED_MATCHES = 3
_PROTECTED_WEIGHT = 0.9 * _MEANING_WEIGHT
"""The least weight of the best few matches by words. It keeps them just behind the nearest note by
meaning, as the model may not know their words or language, or may not have embedded them yet."""


class Overlap(NamedTuple):
    """How many of a question's words a note has, and their share of the weight of all its words."""

    words: int
    coverage: float


Measure = Callable[[list[int]], Mapping[int, Overlap]]


class NoteCandidate(NamedTuple):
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
class SearchHit:
    """A result of a search. Scores never increase along a list of results."""

    row: int
    score: float
    coverage: float = 0.0


def rank(
    by_words: Sequence[NoteCandidate],
    by_meaning: Sequence[NoteCandidate],
    words: set[str],
    measure: Measure | None = None,
) -> list[NoteCandidate]:
    """Merge the matches by words and by meaning, each given best first, into one ranking.

    A note gets a bonus from the best note of its thread, and another if the question's `words` name
    its speaker.
    """
    weight = _weigh_words(by_words, measure) if measure and by_words and by_meaning else 1.0
    scores = {candidate.row: weight * candidate.score / by_words[0].score for candidate in by_words}
    for candidate in by_meaning:
        low = by_meaning[-1].score
        high = by_meaning[0].score
        nearness = (candidate.score - low) / (high - low) if high > low else 1.0
        scores[candidate.row] = scores.get(candidate.row, 0.0) + _MEANING_WEIGHT * nearness
    for candidate in by_words[:_PROTECTED_MATCHES]:
        scores[candidate.row] = max(
            scores[candidate.row], _PROTECTED_WEIGHT * candidate.score / by_words[0].score
        )
    notes = {candidate.row: candidate for candidate in chain(by_words, by_meaning)}.values()
    best_by_thread: dict[object, float] = {}
    for candidate in notes:
        best_by_thread[_thread_key(candidate)] = max(
            best_by_thread.get(_thread_key(candidate), 0.0), scores[candidate.row]
        )
    ranked = []
    for candidate in notes:
        score = scores[candidate.row] + _THREAD_WEIGHT * best_by_thread[_thread_key(candidate)]
        if candidate.speaker and words.issuperset(candidate.speaker.split()):
            score *= 1 + _SPEAKER_WEIGHT
        ranked.append(candidate._replace(score=score))
    return sorted(ranked, key=lambda candidate: (-candidate.score, candidate.row))


def _weigh_words(by_words: Sequence[NoteCandidate], measure: Measure) -> float:
    """The weight of the matches by words, beside those by meaning.

    Their scores are relative to the best one, however poor that is. If none shares more than one
    word with the question, that may be chance, unless the word is most of the question.
    """
    overlaps = measure([candidate.row for candidate in by_words[:_JUDGED_MATCHES]]).values()
    if any(overlap.words > 1 for overlap in overlaps):
        return 1.0
    return max(overlap.coverage for overlap in overlaps) ** 2


def interleave(outsiders: Iterable[Sequence[NoteCandidate]], k: int) -> list[NoteCandidate]:
    """Take at most `k` notes from the outsiders in turn, each one's best first, so that an author
    with many notes cannot crowd out the others."""
    return [
        candidate for turn in zip_longest(*outsiders) for candidate in turn if candidate is not None
    ][:k]


def merge_results(
    insiders: Sequence[NoteCandidate],
    outsiders: Sequence[NoteCandidate],
    coverages: Mapping[int, float],
    k: int,
) -> list[SearchHit]:
    """Merge the two lists into at most `k` results. Outsiders get at most a fifth of the slots,
    plus any that insiders leave empty.

    The scores of the two lists cannot be compared. So an outsider's note is placed behind as many
    insiders' notes as match the question at least as well, according to `coverages`, which gives by
    row the weighted share of the question's words in a note.
    """
    outsider_slots = 0 if k == 1 else -(-k // _SLOTS_PER_OUTSIDER)  # rounded up
    # Sorted by slot, then outsiders (0) before the insider (1), then the best coverage first.
    placed = [((slot, 1, 0.0), candidate) for slot, candidate in enumerate(insiders)]
    for candidate in outsiders[: max(outsider_slots, k - len(insiders))]:
        slot = sum(coverages[other.row] >= coverages[candidate.row] for other in insiders)
        placed.append(((slot, 0, -coverages[candidate.row]), candidate))
    results = []
    score = inf
    for (slot, _, _), note in sorted(placed, key=lambda pair: pair[0])[:k]:
        score = min(score, insiders[slot].score if slot < len(insiders) else note.score)
        results.append(SearchHit(note.row, score, coverages.get(note.row, 0.0)))
    return results


def _thread_key(note: NoteCandidate) -> object:
    """The key by which notes of one thread are grouped for the thread's bonus. An outsider's notes
    are grouped apart, so that it gains no bonus by writing into another author's thread.
    """
    return note.row if note.thread is None else (note.circle, note.thread)
