"""Matches a Markdown file's paragraphs to the notes of an earlier import, and numbers new ones.

An import stores each paragraph as a note of a shared memory, under a key. When the file is imported
again, a paragraph is recognised by its text. Its key ends in a number that orders the file's
paragraphs; a new paragraph between two others gets a number between theirs, so that no other key
has to change.
"""

import re
from bisect import bisect_left
from collections import defaultdict, deque
from collections.abc import Collection, Sequence
from decimal import Decimal

from econode.client.notes import Note

_KEY = re.compile(r".*#(-?\d{1,9}(?:\.\d{1,18})?)", re.DOTALL)
_PLACES_MAX = 18
Match = tuple[Decimal, Note | None]
"""A paragraph's number, and its note if it has one."""


def read_number(key: str | None) -> Decimal | None:
    found = _KEY.fullmatch(key or "")
    return Decimal(found[1]) if found else None


def match_paragraphs(
    texts: Sequence[str], live: Sequence[Note], corrected: Sequence[Note]
) -> list[Match]:
    """Return a number for each paragraph, and the existing note with its text, if any.

    `live` are the current notes of the earlier import, and `corrected` are notes that somebody has
    since edited in the memory. A changed paragraph takes over the number of a paragraph that has
    disappeared from the same position, but never the number of a corrected note.
    """
    waiting = defaultdict[str, deque[tuple[Decimal, Note]]](deque)
    for note in (*sorted(live, key=lambda x: read_number(x.key) or 0), *corrected):
        if (number := read_number(note.key)) is not None:
            waiting[note.text].append((number, note))
    matches: dict[int, Match] = {
        at: waiting[x].popleft() for at, x in enumerate(texts) if waiting[x]
    }
    taken = {number for number, _ in matches.values()}
    taken |= {number for x in corrected if (number := read_number(x.key)) is not None}
    free = sorted({number for some in waiting.values() for number, _ in some} - taken)
    taken.update(free)
    anchors = _list_in_order({at: number for at, (number, _) in matches.items()})
    for first, last in zip([-1, *anchors], [*anchors, len(texts)], strict=True):
        low, high = (matches[at][0] if at in matches else None for at in (first, last))
        places = [at for at in range(first + 1, last) if at not in matches]
        start = 0 if low is None else bisect_left(free, low)
        end = len(free) if high is None else bisect_left(free, high)
        numbers = free[start : min(end, start + len(places))]
        numbers += _make_numbers(
            numbers[-1] if numbers else low, high, len(places) - len(numbers), taken
        )
        taken.update(numbers)
        matches |= {at: (number, None) for at, number in zip(places, numbers, strict=True)}
    return [matches[at] for at in range(len(texts))]


def _list_in_order(numbers: dict[int, Decimal]) -> list[int]:
    """Return the longest subsequence of positions whose numbers ascend. These paragraphs have kept
    their order; the others have been moved."""
    ends = list[Decimal]()
    places = list[int]()
    before = dict[int, int | None]()
    for at, number in numbers.items():
        length = bisect_left(ends, number)
        before[at] = places[length - 1] if length else None
        ends[length : length + 1] = [number]
        places[length : length + 1] = [at]
    chain = list[int]()
    last = places[-1] if places else None
    while last is not None:
        chain.append(last)
        last = before[last]
    return chain[::-1]


def _make_numbers(
    low: Decimal | None, high: Decimal | None, count: int, taken: Collection[Decimal]
) -> list[Decimal]:
    """Return `count` unused numbers between `low` and `high`, or else after all taken numbers."""
    if not count:
        return []
    if low is None:
        low = Decimal(0) if high is None else high - count - 1
    for places in range(_PLACES_MAX + 1):
        step = Decimal(1).scaleb(-places)
        number = low
        found = list[Decimal]()
        while (number := number + step) < (number + 1 if high is None else high):
            found += [] if number in taken else [number]
            if len(found) == count:
                return found
    return _make_numbers(max(taken), None, count, taken)
