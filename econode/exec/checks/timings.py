"""Guesses which words of a result are timings or dates. A guess never shows that a part varies."""

import re
from collections.abc import Sequence
from enum import IntEnum

from econode.text.words import SEPARATORS

WORD_BYTES_MAX = 200
"""The length above which a word is not searched for numbers or dates."""
_UNITS = rb"(?:(?:[num]|\xc2\xb5)?s|secs?|seconds?|min|minutes?|it/s|s/it|[kKMG]i?B/s)"
_NAMES = rb"(?:(?:run|wall|cpu)?time|timestamp|elapsed|duration|took|seconds|secs|date)"
_AMOUNT = rb"(?<![\d.])\d+(?:\.\d+)?"
_DATE = rb"\d{4}-\d\d-\d\d(?:[T_ /-]\d\d(?:[:-]?\d\d){0,2}(?:\.\d+)?(?!\d))?"
_CLOCK = rb"(?<!\d)\d+:\d\d:\d\d(?:\.\d+)?"
_TIME = re.compile(rb"%b|%b|(?:(?<!\d)\d+m)?%b%b\b" % (_DATE, _CLOCK, _AMOUNT, _UNITS))
"""Finds 2026-01-31 12:00, 1:02:03 and 0.12s."""
_TIME_IN_LINE = re.compile(
    rb"%b|%b %b\b(?![=:])|(?i:%b)[:= ]+%b" % (_TIME.pattern, _AMOUNT, _UNITS, _NAMES, _AMOUNT)
)
"""Also finds `3 s` and `elapsed: 3`."""
_UNIT = re.compile(rb"%b[.:]?" % _UNITS)
_PLAIN_NUMBER = re.compile(rb"(?:\D*:)?-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?\.?")
_MENTION = re.compile(rb"(?i)(?:^|[^a-z])%b(?![a-z])" % _NAMES)
"""Finds such a word in `elapsed:`, `train_time` or `time_steps`."""
_LABEL = re.compile(rb"(?i)(?:^|[^a-z])%b(?:_%b)?(?::[-\d.]*)?$" % (_NAMES, _UNITS))
"""Finds it only at the end of a label, so not in `time_steps`."""
_LOG_NAME = re.compile(
    r"(?i)(\.log|(^|[-_./])(log|stdout|stderr)([-_.]?\d+)*\.txt|(^|/)logs/(.*/)?[^/]*\.(txt|out|err))"
    r"(\.\d+)?(\.(gz|bz2|xz))?$"
)
_PROSE = re.compile(rb"[,;] |:\d\d,\d{3} ")
"""Finds a comma that separates no fields: in a sentence, or before the milliseconds of a log."""
_JSON_LINE = re.compile(rb'\s*+(?:\[?\s*+\{\s*+)?"[^"]*"\s*:')


class Likeness(IntEnum):
    """How much a value looks like a timing or a date."""

    NONE = 0
    VAGUE = 1
    """As in `took 3 steps`. That is enough to blame nobody."""
    CLEAR = 2
    """As in `took 3 s`. In a log, that may excuse a difference."""


def is_log(name: str) -> bool:
    """Whether a file's name is that of a log. Every other file counts as data."""
    return _LOG_NAME.search(name) is not None


def is_record(header: bytes, line: bytes) -> bool:
    """Whether a line is JSON, or a row of the table that begins with `header`. That is data."""
    is_row = any(0 < header.count(x) == line.count(x) for x in (b",", b";", b"\t"))
    return (is_row and not _PROSE.search(line)) or _JSON_LINE.match(line) is not None


def mentions_time(label: bytes) -> bool:
    return _MENTION.search(label[:WORD_BYTES_MAX]) is not None


def remove_times(line: bytes) -> bytes:
    return _TIME_IN_LINE.sub(b" ", line)


def rate_pair(ours: bytes, theirs: bytes) -> Likeness:
    """Rate two words or paths by themselves. It is clear only if they differ in nothing else."""
    if not (_TIME.search(ours) and _TIME.search(theirs)):
        return Likeness.NONE
    return Likeness.CLEAR if _TIME.sub(b"", ours) == _TIME.sub(b"", theirs) else Likeness.VAGUE


class WordLine:
    """The words of a line, each with the punctuation that follows it."""

    def __init__(self, text: bytes) -> None:
        pieces = [*SEPARATORS.split(text), b""]
        pairs = [pair for pair in zip(pieces[::2], pieces[1::2], strict=True) if pair[0]]
        self.words = [word for word, _ in pairs]
        self._gaps = [gap for _, gap in pairs]

    def rate(self, index: int, headings: Sequence[bytes]) -> Likeness:
        """Rate a word by the unit behind it, and by the label before or above it."""
        word = self._get(index)
        if not re.search(rb"\d", word):
            return Likeness.NONE
        labels = word, self._find_label(index), *headings[index : index + 1]
        has_unit = self._has_unit(index)
        if not (has_unit or any(map(mentions_time, labels))):
            return Likeness.NONE
        counts_things = self._is_spaced(index) and self._get(index + 1)[:1].isalpha()
        has_label = any(_LABEL.search(x[:WORD_BYTES_MAX]) for x in labels) and not counts_things
        is_clear = (has_unit or has_label) and _PLAIN_NUMBER.fullmatch(word)
        return Likeness.CLEAR if is_clear else Likeness.VAGUE

    def _get(self, index: int) -> bytes:
        return self.words[index][:WORD_BYTES_MAX] if 0 <= index < len(self.words) else b""

    def _is_spaced(self, index: int) -> bool:
        """Whether only spaces lie between a word and the next."""
        return 0 <= index < len(self.words) - 1 and not self._gaps[index].strip(b" ")

    def _find_label(self, index: int) -> bytes:
        """The word that names a value. A unit of an earlier value names nothing."""
        before = index - 1 - (self._get(index - 1) == b":")
        if before < 0 or re.search(rb"[,;|]", self._gaps[before]) or self._has_unit(before - 1):
            return b""
        return b"" if _PLAIN_NUMBER.fullmatch(self._get(before)) else self._get(before)

    def _has_unit(self, index: int) -> bool:
        """Whether a number has a unit of time. `min=1` and `min 1` are labels, unlike `min 1 s`."""
        if not (self._precedes_unit(index) and b"=" not in self._gaps[index + 1]):
            return False
        value = index + 2 + (self._get(index + 2) == b":")
        is_label = self._get(index + 1).endswith(b":") or self._is_spaced(index + 1)
        has_value = is_label and _PLAIN_NUMBER.fullmatch(self._get(value))
        return not has_value or self._precedes_unit(value)

    def _precedes_unit(self, index: int) -> bool:
        is_number = _PLAIN_NUMBER.fullmatch(self._get(index))
        return bool(is_number and self._is_spaced(index) and _UNIT.fullmatch(self._get(index + 1)))
