"""Compares two results of one input within a tolerance, by the format of their bytes.

It reads lists of files, values of `econode.values`, `.npy` files and UTF-8 text. Other bytes must
be equal, and bytes that do not parse differ. Every node must come to the same verdict.
"""

import re
from collections.abc import Iterator
from itertools import zip_longest

from econode import values
from econode.formats import file_list
from econode.values.tree import encode_tree

_NPY_MAGIC = b"\x93NUMPY"
_NPY_TYPE = re.compile(rb"'descr': '(<[fc][0-9]{1,2})'")
# Matches 12, -0.5 or 1e-3, but nothing in "x12" or "1.2.3". Groups: the fraction and the exponent.
_NUMBER = re.compile(r"(?<![\w.])-?[0-9]++(\.[0-9]++)?+([eE][-+]?[0-9]++)?+(?!\w|\.[0-9])")
_BETWEEN_NUMBERS = re.compile(r"[ \t,;]*")
_SHOWN_CHARS = 40


def find_difference(reference: bytes, other: bytes, tolerance: float) -> str | None:
    """Describe where `other` differs from `reference` beyond the tolerance; None if nowhere."""
    if reference == other:
        return None
    try:
        if reference.startswith(file_list.LABEL):
            files, reference = file_list.decode_with_files(reference)
            other_files, other = file_list.decode_with_files(other)
            if files != other_files:
                return "the results name different files"
        if reference == other:
            return None
        return _compare_bodies(reference, other, tolerance)
    except UnicodeDecodeError:
        return "the bytes differ, and are neither text nor numbers in a known format"
    except (file_list.InvalidFileList, values.InvalidValue) as error:
        return f"one of the results cannot be read: {error}"


def _compare_bodies(reference: bytes, other: bytes, tolerance: float) -> str | None:
    if reference.startswith(values.LABEL):
        return values.find_difference(reference, other, tolerance)
    if reference.startswith(_NPY_MAGIC):
        return _compare_arrays(reference, other, tolerance)
    return _compare_texts(reference.decode(), other.decode(), tolerance)


def _compare_arrays(reference: bytes, other: bytes, tolerance: float) -> str | None:
    """Compare `.npy` files. The header's length field has 2 bytes in version 1 of that format, and
    4 bytes in later versions.
    """
    header_start = 10 if reference[6:7] == b"\1" else 12
    header_end = header_start + int.from_bytes(reference[8:header_start], "little")
    if reference[:header_end] != other[:header_end] or len(reference) != len(other):
        return "the arrays have different types or shapes"
    float_type = _NPY_TYPE.search(reference, header_start, header_end)
    if float_type is None:
        return "the arrays differ, and do not hold floats"
    reference_array, other_array = (
        encode_tree(["array", float_type[1].decode(), 0, data[header_end:]])
        for data in (reference, other)
    )
    return values.find_difference(reference_array, other_array, tolerance)


def _compare_texts(reference: str, other: str, tolerance: float) -> str | None:
    """Compare texts. Consecutive floats on a line are compared together, like a list's."""
    row: list[float] = []
    other_row: list[float] = []
    pairs = zip_longest(
        _split_at_numbers(reference), _split_at_numbers(other), fillvalue=("", "", False)
    )
    for (text, number, is_float), (other_text, other_number, is_other_float) in pairs:
        if text != other_text:
            return _describe_mismatch(text, other_text)
        if not _BETWEEN_NUMBERS.fullmatch(text):
            if difference := values.compare_numbers(row, other_row, tolerance):
                return difference
            row = []
            other_row = []
        if number and other_number and (is_float or is_other_float):
            row.append(float(number))
            other_row.append(float(other_number))
        elif number != other_number:
            return _describe_mismatch(number, other_number)
    return values.compare_numbers(row, other_row, tolerance)


def _split_at_numbers(text: str) -> Iterator[tuple[str, str, bool]]:
    """Each number with the text before it and whether it is a float; then the rest of the text."""
    end = 0
    for match in _NUMBER.finditer(text):
        has_fraction_or_exponent = match.lastindex is not None
        yield text[end : match.start()], match[0], has_fraction_or_exponent
        end = match.end()
    yield text[end:], "", False


def _describe_mismatch(first: str, second: str) -> str:
    pairs = enumerate(zip(first, second, strict=False))
    index = next((index for index, (a, b) in pairs if a != b), min(len(first), len(second)))
    shown = slice(max(0, index - _SHOWN_CHARS // 2), index + _SHOWN_CHARS // 2)
    return f"the text {first[shown]!r} against {second[shown]!r}"
