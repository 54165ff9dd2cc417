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
"""Captures the paragraph's number in a key, such as `2.5` in `wiki/plans.md#2.5`."""
_DECIMALS_MAX = 18
Match = tuple[Decimal, Note | None]
"""A paragraph's number, and its note if it has one."""


def parse_paragraph_number(key: str | None) -> Decimal | None:
    match = _KEY.fullmatch(key or "")
    return Decimal(match[1]) if match else None


def match_paragraphs(
    texts: Sequence[str], live: Sequence[Note], corrected: Sequence[Note]
) -> list[Match]:
    """Return a number for each paragraph, and the existing note with its text, if any.

    `live` are the current notes of the earlier import, and `corrected` are notes that somebody has
    since edited in the memory. A changed paragraph takes over the number of a paragraph that has
    disappeared from the same position, but never the number of a corrected note.
    """
    notes_by_text = defaultdict[str, deque[tuple[Decimal, Note]]](deque)
    for note in (*sorted(live, key=lambda note: parse_paragraph_number(note.key) or 0), *corrected):
        if (number := parse_paragraph_number(note.key)) is not None:
            notes_by_text[note.text].append((number, note))
    matches: dict[int, Match] = {
        position: notes_by_text[text].popleft()
        for position, text in enumerate(texts)
        if notes_by_text[text]
    }
    taken = {number for number, _ in matches.values()}
    taken |= {
        number for note in corrected if (number := parse_paragraph_number(note.key)) is not None
    }
    reusable = sorted(
        {number for unmatched in notes_by_text.values() for number, _ in unmatched} - taken
    )
    taken.update(reusable)
    anchors = _find_longest_ascending(
        {position: number for position, (number, _) in matches.items()}
    )
    # Number the new paragraphs in each gap between two paragraphs that have kept their order.
    for anchor_before, anchor_after in zip([-1, *anchors], [*anchors, len(texts)], strict=True):
        low, _ = matches.get(anchor_before, (None, None))
        high, _ = matches.get(anchor_after, (None, None))
        new_positions = [
            position
            for position in range(anchor_before + 1, anchor_after)
            if position not in matches
        ]
        start = 0 if low is None else bisect_left(reusable, low)
        end = len(reusable) if high is None else bisect_left(reusable, high)
        numbers = reusable[start : min(end, start + len(new_positions))]
        lower_bound = numbers[-1] if numbers else low
        numbers += _make_numbers(lower_bound, high, len(new_positions) - len(numbers), taken)
        taken.update(numbers)
        matches |= {
            position: (number, None)
            for position, number in zip(new_positions, numbers, strict=True)
        }
    return [matches[position] for position in range(len(texts))]


def _find_longest_ascending(numbers: dict[int, Decimal]) -> list[int]:
    """Return the longest subsequence of positions whose numbers ascend. These paragraphs have kept
    their order; the others have been moved."""
    tail_numbers = list[Decimal]()
    tail_positions = list[int]()
    predecessors = dict[int, int | None]()
    for position, number in numbers.items():
        length = bisect_left(tail_numbers, number)
        predecessors[position] = tail_positions[length - 1] if length else None
        tail_numbers[length : length + 1] = [number]
        tail_positions[length : length + 1] = [position]
    chain = list[int]()
    last = tail_positions[-1] if tail_positions else None
    while last is not None:
        chain.append(last)
        last = predecessors[last]
    return chain[::-1]


def _make_numbers(
    low: Decimal | None, high: Decimal | None, count: int, taken: Collection[Decimal]
) -> list[Decimal]:
    """Return `count` unused numbers between `low` and `high`, or else after all taken numbers."""
    if not count:
        return []
    if low is None:
        low = Decimal(0) if high is None else high - count - 1
    for decimals in range(_DECIMALS_MAX + 1):
        step = Decimal(1).scaleb(-decimals)
        number = low + step
        numbers = list[Decimal]()
        while high is None or number < high:
            if number not in taken:
                numbers.append(number)
            if len(numbers) == count:
                return numbers
            number += step
    return _make_numbers(max(taken), None, count, taken)
