"""Compares two encoded results of a function within a tolerance, without decoding them and without
numpy.

A result is checked by running the function again on another machine, where floats may round
differently. Structure, integers, text and the positions of NaN and infinity must be equal. Floats
may differ by the tolerance times the largest magnitude in the first (reference) result's array,
column, or list of floats.
"""

import math
import struct
from collections.abc import Sequence
from operator import sub

from econode.values.tree import InvalidValue, Tree, decode_tree

FLOAT32_TOLERANCE = 1e-4
_FLOATS = {
    "<f2": ("e", 1e-2),
    "<f4": ("f", FLOAT32_TOLERANCE),
    "<c8": ("f", FLOAT32_TOLERANCE),
    "<f8": ("d", 0.0),
    "<c16": ("d", 0.0),
}
"""For each numpy type of floats: its `struct` format, and the smallest tolerance that suits its
precision. A smaller tolerance is raised to that, unless it is 0."""
_SLICE_BYTES = 1 << 16


def have_same_bytes(first: bytes | memoryview, second: bytes | memoryview) -> bool:
    """Like `==`, which is slow for views because it compares them item by item."""
    if len(first) != len(second):
        return False
    spans = (slice(start, start + _SLICE_BYTES) for start in range(0, len(first), _SLICE_BYTES))
    return all(bytes(first[span]) == bytes(second[span]) for span in spans)


def find_difference(reference: bytes, other: bytes, tolerance: float) -> str | None:
    """Describe where two encoded values differ by more than `tolerance`; None if nowhere. Parts
    that both mark as `Unchecked` are skipped. Raises InvalidValue."""
    try:
        return compare_trees(decode_tree(reference), decode_tree(other), tolerance)
    except (RecursionError, struct.error) as error:
        raise InvalidValue(f"the value's parts do not fit together: {error}") from None


def compare_numbers(
    reference: Sequence[float], other: Sequence[float], tolerance: float
) -> str | None:
    """Describe how two rows of floats differ by more than `tolerance`; None if they do not."""
    if len(reference) != len(other):
        return f"{len(reference)} numbers against {len(other)}"
    if not (all(map(math.isfinite, reference)) and all(map(math.isfinite, other))):
        pairs = list(zip(reference, other, strict=True))
        for first, second in pairs:
            if not (math.isfinite(first) and math.isfinite(second)) and str(first) != str(second):
                return f"{first} against {second}"
        finite = [(first, second) for first, second in pairs if math.isfinite(first)]
        reference = [first for first, _ in finite]
        other = [second for _, second in finite]
    allowed = tolerance * max(map(abs, reference), default=0.0)
    gap = max(map(abs, map(sub, reference, other)), default=0.0)
    if gap > allowed:
        return f"numbers differ by {gap:.3g}, where {allowed:.3g} is allowed"
    return None


def compare_trees(reference: Tree, other: Tree, tolerance: float) -> str | None:
    """Like `find_difference`, for trees. Raises RecursionError or struct.error."""
    if type(reference) is not type(other):
        return f"{_summarize_node(reference)} against {_summarize_node(other)}"
    if type(reference) is float:
        return compare_numbers((reference,), (other,), tolerance)
    if type(reference) is not list:
        is_buffer = type(reference) is memoryview
        is_same = have_same_bytes(reference, other) if is_buffer else reference == other
        if is_same:
            return None
        return f"{_summarize_node(reference)} against {_summarize_node(other)}"
    if len(reference) != len(other) or reference[:1] != other[:1]:
        return f"{_summarize_node(reference)} against {_summarize_node(other)}"
    match reference, other:
        case ["unchecked", _], _:
            return None
        case (
            ["array" | "scalar", str(dtype), shape, memoryview() as first],
            [_, other_dtype, other_shape, memoryview() as second],
        ) if dtype in _FLOATS and (dtype, shape) == (other_dtype, other_shape):
            if have_same_bytes(first, second):
                return None
            return _compare_floats(dtype, first, second, tolerance)
        case (
            ["numbers", str(dtype), memoryview() as first],
            [_, other_dtype, memoryview() as second],
        ) if dtype in _FLOATS and dtype == other_dtype and bytes(first) != bytes(second):
            return _compare_floats(dtype, first, second, tolerance)
    if all(type(part) is float for part in (*reference[1:], *other[1:])):
        return compare_numbers(reference[1:], other[1:], tolerance)
    for pair in zip(reference[1:], other[1:], strict=True):
        if difference := compare_trees(*pair, tolerance):
            return difference
    return None


def _compare_floats(
    dtype: str, first: memoryview, second: memoryview, tolerance: float
) -> str | None:
    code, tolerance_min = _FLOATS[dtype]
    if tolerance:
        tolerance = max(tolerance, tolerance_min)
    size = struct.calcsize(code)
    reference, other = (
        struct.unpack(f"<{len(data) // size}{code}", data) for data in (first, second)
    )
    return compare_numbers(reference, other, tolerance)


def _summarize_node(node: Tree) -> str:
    if type(node) is list:
        if node:
            return f"a {node[0]!s:.20} of {len(node) - 1} parts"
        return "nothing"
    if type(node) is memoryview:
        return f"{len(node)} bytes"
    return f"{node!r:.60}"
