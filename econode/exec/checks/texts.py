"""Compares two texts line by line and word by word, with a tolerance for fractions."""

import codecs
import re
from collections.abc import Iterator, Sequence
from functools import partial
from itertools import zip_longest
from pathlib import Path

from econode.exec.checks.part import PARTS_MAX, TOLERANCE, Comparison, Part
from econode.pool.results.differences import SEPARATORS, TEXT_BYTES_MAX, Address
from econode.values.closeness import compare_numbers

_HEAD_BYTES = 1 << 16
_EXAMPLE_BYTES = 80
_WORD_BYTES_MAX = 200
"""The length above which a word is not searched for numbers or dates."""
_NUMBER = re.compile(rb"(-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)")
_PADDING = re.compile(rb"\s+|(=)=+")
_UNITS = rb"(?:[num]|\xc2\xb5)?s|secs?|seconds?|min|minutes?|it/s|s/it|[kKMG]i?B/s"
_TIME_UNIT = re.compile(rb"(?:%b)[.:]?" % _UNITS)
_DATE_OR_TIMING = re.compile(rb"\d{4}-\d\d-\d\d|\d:\d\d:\d\d|\d(?:%b)\b" % _UNITS)
"""Finds 2026-01-31, 1:02:03, and the end of 0.12s."""
_TIME_LABEL = re.compile(
    rb"(?i)(?:^|[^a-z])(?:(?:run|wall|cpu)?time|timestamp|elapsed|duration|took|seconds|secs|date)"
    rb"(?![a-z])"
)
"""Finds such a word in `elapsed:`, `train_time` or `"wall seconds"`."""


def is_time_label(word: bytes) -> bool:
    return _TIME_LABEL.search(word[:_WORD_BYTES_MAX]) is not None


def has_date(text: bytes) -> bool:
    return _DATE_OR_TIMING.search(text) is not None


def compare(name: str, first: Path, second: Path) -> Comparison | None:
    """None unless both files are text. Raises OSError."""
    if not (_is_text(first) and _is_text(second)):
        return None
    found = Comparison()
    header: Sequence[bytes] = ()
    example = ""
    for number, (ours, theirs) in enumerate(zip_longest(_read(first), _read(second)), 1):
        if ours is not None and number == 1:
            header = _split(ours)
        if ours == theirs:
            found.count_equal(len(_NUMBER.findall(ours)))
            continue
        if ours is None or theirs is None or len(found.parts) > PARTS_MAX:
            example = example or f"in line {number}, {_show(ours or b'', theirs or b'')}"
            weight = found.equal_weight + len(found.parts) + 1
            return Comparison({(): Part(name, example, weight)})
        for inner, part in _compare_lines(found, f"line {number} of {name}", header, ours, theirs):
            found.parts[number, *inner] = part
            example = example or f"in line {number}, {part.example}"
    return found


def _is_text(path: Path) -> bool:
    with path.open("rb") as file:
        head = file.read(_HEAD_BYTES)
    try:
        return "\0" not in codecs.getincrementaldecoder("utf-8")().decode(head)
    except UnicodeError:
        return False


def _read(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        yield from iter(partial(file.readline, TEXT_BYTES_MAX), b"")


def _split(line: bytes) -> list[bytes]:
    return list(filter(None, SEPARATORS.split(line)[::2]))


def _outline(line: bytes) -> bytes:
    """A line's punctuation, with a mark for each word, and without padding."""
    pieces = SEPARATORS.split(line)
    pieces[::2] = [b"w" if word else b"" for word in pieces[::2]]
    return _PADDING.sub(rb"\1", b"".join(pieces))


def _compare_lines(
    found: Comparison, name: str, header: Sequence[bytes], ours: bytes, theirs: bytes
) -> Iterator[tuple[Address, Part]]:
    """Padding counts only if all words are equal, since it often follows a number's width."""
    words, others = _split(ours), _split(theirs)
    if words == others or _outline(ours) != _outline(theirs):
        yield (), Part(name, _show(ours, theirs), max(1, len(_NUMBER.findall(ours))))
        return
    labels = header if len(header) == len(words) else ()
    for index, (word, other) in enumerate(zip(words, others, strict=True)):
        gap = 0.0 if word == other else _measure_gap(word, other)
        if not gap:
            found.count_equal(_NUMBER.search(word) is not None)
            continue
        is_time = _looks_like_time(words, labels, index) and _looks_like_time(others, labels, index)
        part = Part(name, _show(word, other), is_incidental=is_time, is_slight=gap <= TOLERANCE)
        yield ((len(words), index),), part


def _measure_gap(word: bytes, other: bytes) -> float:
    """The largest difference beyond the tolerance between two words' numbers.

    It is infinite if they differ in anything else. Whole numbers must be equal.
    """
    if max(len(word), len(other)) > _WORD_BYTES_MAX:
        return float("inf")
    ours, theirs = _NUMBER.split(word), _NUMBER.split(other)
    if ours[::2] != theirs[::2]:
        return float("inf")
    gap = 0.0
    for our, their in zip(ours[1::2], theirs[1::2], strict=True):
        if our == their:
            continue
        first, second = float(our), float(their)
        wholes = [text.lstrip(b"-").isdigit() for text in (our, their)]
        is_other_whole = all(wholes) or (any(wholes) and abs(first - second) >= 0.5)
        if is_other_whole or float("inf") in (abs(first), abs(second)):
            return float("inf")
        if compare_numbers((first,), (second,), TOLERANCE):
            gap = max(gap, abs(first - second))
    return gap


def _looks_like_time(words: Sequence[bytes], labels: Sequence[bytes], index: int) -> bool:
    """Whether a word is a date, has a unit of time, or stands behind or below such a label."""
    word = words[index][:_WORD_BYTES_MAX]
    before = [x for x in words[max(0, index - 2) : index] if x != b":"][-1:]
    has_label = any(map(is_time_label, (word, *before, *labels[index : index + 1])))
    has_unit = any(map(_TIME_UNIT.fullmatch, words[index + 1 : index + 2]))
    return has_date(word) or (bool(_NUMBER.search(word)) and (has_label or has_unit))


def _show(ours: bytes, theirs: bytes) -> str:
    first, second = (repr(x[:_EXAMPLE_BYTES].decode(errors="replace")) for x in (ours, theirs))
    return f"{first} against {second}"
