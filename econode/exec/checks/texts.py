"""Compares two texts line by line and word by word, with a tolerance for fractions.

Texts of one length correspond line by line. Otherwise lines correspond by their *shape*, which is
their text without its numbers. So a log's varying length excuses only the lines that come and go.
"""

import re
from collections import Counter, defaultdict, deque
from collections.abc import Iterator, Sequence
from functools import partial
from pathlib import Path

from econode.exec.checks import timings
from econode.exec.checks.part import LENGTH, PARTS_MAX, TOLERANCE, DifferingPart, PartsComparison
from econode.exec.checks.timings import WORD_BYTES_MAX, Likeness, WordLine
from econode.functions.results.differences import Address
from econode.text.words import DIGIT, SEPARATORS, TEXT_BYTES_MAX, is_text
from econode.values.closeness import compare_numbers

_HEAD_BYTES = 1 << 16
_EXAMPLE_BYTES = 80
_SHAPED_BYTES_MAX = 8 << 20
"""The size above which a text's lines are not sorted by their shape."""
_NUMBER = re.compile(rb"(-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?)")
_PADDING = re.compile(rb"\s+|(=)=+")

_Numbered = tuple[int, bytes]
"""A line with its number."""


def compare(name: str, first: Path, second: Path, is_log: bool) -> PartsComparison | None:
    """None unless both files are text. Only a log has incidental parts. Raises OSError."""
    if not (_begins_as_text(first) and _begins_as_text(second)):
        return None
    return _TextDiffer(name, first, second, is_log).compare()


class _TextDiffer:
    """Compares one pair of texts, once."""

    def __init__(self, name: str, first: Path, second: Path, is_log: bool) -> None:
        self._name = name
        self._paths = first, second
        self._is_log = is_log
        self._has_shapes = max(path.stat().st_size for path in self._paths) <= _SHAPED_BYTES_MAX
        self._header = next(_read(first), b"")
        self._headings = [] if _NUMBER.search(self._header) else WordLine(self._header).words
        self._found = PartsComparison()

    def compare(self) -> PartsComparison:
        ours, theirs = (sum(1 for _ in _read(path)) for path in self._paths)
        if ours == theirs:
            self._compare_in_step(ours)
        else:
            if self._has_shapes:
                self._compare_by_shape()
            else:
                self._compare_ends(ours)
            length = DifferingPart(
                f"the number of lines of {self._name}", f"{ours} against {theirs}", 0
            )
            self._found.parts[LENGTH,] = length
        if len(self._found.parts) <= PARTS_MAX:
            return self._found
        part = next(iter(self._found.parts.values()))
        weight = self._found.equal_weight + len(self._found.parts)
        return PartsComparison(
            {(): DifferingPart(self._name, f"in {part.name}, {part.example}", weight)}
        )

    def _compare_in_step(self, count: int) -> None:
        """Compare texts of one length. A repeat may have another, so parts get an alias."""
        parts = self._found.parts
        addresses = defaultdict[int, list[Address]](list)
        for number, pair in enumerate(zip(*map(_read, self._paths), strict=True), 1):
            for inner, part in self._compare_lines(number, *pair):
                parts["line", count, number, *inner] = part
                if self._has_shapes and _find_shape(pair[0]) == _find_shape(pair[1]):
                    addresses[number].append(inner)
            if len(parts) > PARTS_MAX:
                return
        for shape, lines in _group_by_shape(self._paths[0]).items() if addresses else ():
            for index, (number, _) in enumerate(lines):
                for inner in addresses.get(number, ()):
                    address = "line", count, number, *inner
                    alias = _address_by_shape(shape, index, len(lines), inner)
                    parts[address] = parts[address]._replace(alias=alias)

    def _compare_by_shape(self) -> None:
        ours, theirs = map(_group_by_shape, self._paths)
        steady = {shape for shape in ours if len(ours[shape]) == len(theirs.get(shape, ()))}
        for shape in ours | theirs:
            if shape not in steady:
                self._compare_unequal(shape, ours.get(shape, []), theirs.get(shape, []))
                continue
            pairs = zip(ours[shape], theirs[shape], strict=True)
            for index, ((number, our), (_, their)) in enumerate(pairs):
                for inner, part in self._compare_lines(number, our, their):
                    address = _address_by_shape(shape, index, len(ours[shape]), inner)
                    self._found.parts[address] = part
        orders = (
            sorted((x, shape) for shape in steady for x, _ in y[shape]) for y in (ours, theirs)
        )
        if any(our != their for (_, our), (_, their) in zip(*orders, strict=True)):
            self._found.parts["order",] = DifferingPart(f"the order of the lines of {self._name}")

    def _compare_unequal(
        self, shape: bytes, ours: Sequence[_Numbered], theirs: Sequence[_Numbered]
    ) -> None:
        """Compare unequally many lines of one shape: the last ones, and the others by column."""
        parts = self._found.parts
        fewer, more = sorted((ours, theirs), key=len)
        name = f"the lines like {_quote(more[0][1].strip())} in {self._name}"
        weight = sum(max(1, len(_NUMBER.findall(line))) for _, line in more[len(fewer) :])
        surplus = DifferingPart(name, f"{len(ours)} against {len(theirs)} such lines", weight)
        if not fewer:
            parts["shape", shape] = surplus._replace(alias=("shape", shape, "count"))
            return
        equal_weight = self._found.equal_weight
        for inner, part in self._compare_lines(*ours[-1], theirs[-1][1]):
            parts["shape", shape, "last", *inner] = part
        weights = Counter[Address]()
        for (number, our), (_, their) in zip(ours[:-1], theirs[:-1], strict=False):
            for inner, part in self._compare_lines(number, our, their):
                weights[inner] += part.weight
                column = DifferingPart(name, part.example, weights[inner], part.looks_like_time)
                parts["shape", shape, "earlier", *inner] = column
        parts["shape", shape, "count"] = surplus
        # The number of these lines may be the result, so the equal ones confirm nothing.
        self._found.count_equal(equal_weight - self._found.equal_weight)

    def _compare_ends(self, count: int) -> None:
        """Compare long texts of different lengths: their last lines, and the rest as one part."""
        ours, theirs = (b"".join(deque(_read(path), 1)) for path in self._paths)
        for inner, part in self._compare_lines(count, ours, theirs):
            self._found.parts["end", *inner] = part
        weight = sum(max(1, len(_NUMBER.findall(line))) for line in _read(self._paths[0]))
        self._found.parts["line",] = DifferingPart(
            f"all but the last line of {self._name}", "", weight
        )

    def _compare_lines(
        self, number: int, ours: bytes, theirs: bytes
    ) -> Iterator[tuple[Address, DifferingPart]]:
        """Padding counts only if all words are equal, since it often follows a number's width."""
        found = self._found
        if ours == theirs:
            # Beside so much equal data, equal timings decide nothing, and the search is slow.
            is_searched = self._is_log and found.equal_weight < PARTS_MAX
            data = timings.remove_times(ours) if is_searched else ours
            found.count_equal(len(_NUMBER.findall(data)))
            found.note_equal_line(data)
            return
        name = f"line {number} of {self._name}"
        line, other = WordLine(ours), WordLine(theirs)
        if line.words == other.words or _outline(ours) != _outline(theirs):
            yield (), DifferingPart(name, _show(ours, theirs), max(1, len(_NUMBER.findall(ours))))
            return
        headings = self._headings if len(self._headings) == len(line.words) else ()
        is_log = self._is_log and not timings.is_record(self._header, ours)
        for index, (our, their) in enumerate(zip(line.words, other.words, strict=True)):
            gap = 0.0 if our == their else _measure_gap(our, their)
            if not (gap or _NUMBER.search(our)):
                continue
            likeness = Likeness.NONE
            if gap or is_log:
                likeness = max(
                    timings.rate_pair(our[:WORD_BYTES_MAX], their[:WORD_BYTES_MAX]),
                    min(line.rate(index, headings), other.rate(index, headings)),
                )
            is_whole = max(len(our), len(their)) <= WORD_BYTES_MAX
            is_incidental = is_log and is_whole and likeness is Likeness.CLEAR
            if gap:
                part = DifferingPart(name, _show(our, their), 1, bool(likeness), is_incidental)
                yield ((len(line.words), index),), part._replace(is_slight=gap <= TOLERANCE)
            else:
                found.count_equal(not is_incidental)


def _begins_as_text(path: Path) -> bool:
    with path.open("rb") as file:
        return is_text(file.read(_HEAD_BYTES), is_whole=False)


def _read(path: Path) -> Iterator[bytes]:
    with path.open("rb") as file:
        yield from iter(partial(file.readline, TEXT_BYTES_MAX), b"")


def _find_shape(line: bytes) -> bytes:
    """A line without padding, and with a mark for each word that has a digit."""
    words = filter(None, SEPARATORS.split(line)[::2])
    return b" ".join([_outline(line), *(b"#" if DIGIT.search(x) else x for x in words)])


def _group_by_shape(path: Path) -> dict[bytes, list[_Numbered]]:
    groups: dict[bytes, list[_Numbered]] = {}
    for number, line in enumerate(_read(path), 1):
        groups.setdefault(_find_shape(line), []).append((number, line))
    return groups


def _address_by_shape(shape: bytes, index: int, count: int, inner: Address) -> Address:
    """The address of a part in the line `index`, among `count` lines of one shape."""
    if index == count - 1:
        return "shape", shape, "last", *inner
    return "shape", shape, "earlier", *inner, index


def _outline(line: bytes) -> bytes:
    """A line's punctuation, with a mark for each word, and without padding."""
    pieces = SEPARATORS.split(line)
    pieces[::2] = [b"w" if word else b"" for word in pieces[::2]]
    return _PADDING.sub(rb"\1", b"".join(pieces))


def _measure_gap(word: bytes, other: bytes) -> float:
    """The largest difference beyond the tolerance between two words' numbers.

    It is infinite if they differ in anything else. Whole numbers must be equal.
    """
    if max(len(word), len(other)) > WORD_BYTES_MAX:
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


def _quote(text: bytes) -> str:
    return repr(text[:_EXAMPLE_BYTES].decode(errors="replace"))


def _show(ours: bytes, theirs: bytes) -> str:
    return f"{_quote(ours)} against {_quote(theirs)}"
