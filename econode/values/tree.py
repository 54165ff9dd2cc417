"""The format of an encoded value, and helpers that its writer and its reader share.

The bytes are `LABEL`, the size of a JSON text (32 bits, big-endian), the text, and buffers.

In the text, null, booleans, numbers and strings stand for themselves. `{"b": N}` stands for the
next N bytes of the buffers. A JSON array stands for any other value: it holds the name of the
value's kind, such as "dict", and then the value's parts.

The format carries functions' results from untrusted machines, and unlike a pickle runs no code when
it is read. A tree is the value as nested lists, before it becomes bytes. A type "travels" if the
format can encode it.
"""

import json
import re
from collections import Counter
from collections.abc import Callable, Sequence, Sized
from dataclasses import dataclass
from typing import Any

LABEL = b"econode/value/1\n"
DTYPE = re.compile(
    r"\|b1|\|[iu]1|<[iu][248]|<f[248]|<c(8|16)|(<U|\|S)[1-9][0-9]{0,6}"
    r"|<[Mm]8(\[[0-9]{0,6}(Y|M|W|D|h|m|s|ms|us|ns)\])?"
)
"""The types of the numpy arrays that travel as buffers, such as "<f8", "<U12" or "<M8[ns]"."""
FREQUENCY = re.compile(r"-?[0-9]{0,9}[A-Za-z]{1,5}(-[0-9A-Z]{1,4})?")
"""Matches the name of a pandas frequency, such as "15min" or "W-SUN"."""
FACTOR_BITS_MAX = 1 << 17
"""The most bits of the integers in fractions and ranges, since division takes quadratic time."""
FACTORIES = {
    kind.__name__: kind
    for kind in (bool, int, float, complex, str, bytes, list, tuple, dict, set, Counter)
}
"""The factories that a defaultdict may have, by name."""
_UNUSED_LABELS_MAX = 1 << 22
_REMEDY = (
    "return builtins, your own dataclasses, arrays, tables, another listed library's objects, or"
    " the Path of a file that the function wrote"
)

Tree = Any
"""None, a bool, an int, a float, a str, a buffer, or a list of a kind's name and further trees."""
ToTree = Callable[[Any], Tree]


class InvalidValue(ValueError):
    """Raised for bytes that are not a valid encoding of a value."""


class Unsendable(TypeError):
    """Raised for a value of a type that cannot travel safely."""


@dataclass(frozen=True, slots=True)
class Unchecked:
    """Marks a part of a function's result that differs from run to run, such as a timing. Checks
    skip it, and the caller gets `value` itself.

    Attributes:
        value: The part of the result.
    """

    value: Any


@dataclass(frozen=True, slots=True)
class Numbers:
    """A sequence of packed numbers, for libraries that work without numpy. `dtype` is numpy's name
    for their type; it tells the comparison of two results which numbers are floats."""

    dtype: str
    data: bytes


def make_unsendable(subject: str, remedy: str = _REMEDY) -> Unsendable:
    return Unsendable(
        f"{subject} cannot be returned, because results are never unpickled; {remedy}"
    )


def expect(part: Any, *kinds: type) -> Any:
    """Return a part of an untrusted value if it has one of these types. Raises TypeError."""
    if not isinstance(part, kinds):
        raise TypeError(f"expected {kinds[0].__name__}, got {type(part).__name__}")
    return part


def is_array_interface(items: dict[Any, Any]) -> bool:
    """Whether numpy would take a dict for an `__array_interface__`, and follow its address.

    No such dict is allowed anywhere in a value. A pandas series exposes its items as attributes, so
    an item labelled `__array_interface__` could hand the dict to numpy.
    """
    return isinstance(items.get("typestr"), str | bytes)


def are_levels_bounded(levels: Sequence[Sized], rows: int) -> bool:
    """Whether the levels of a pandas `MultiIndex` have few enough labels for its number of rows. A
    level may be a range, which could claim a huge length in a few bytes."""
    return sum(map(len, levels)) <= rows * len(levels) + _UNUSED_LABELS_MAX


def encode_tree(tree: Tree) -> bytes:
    """Turn a tree into the bytes of a value."""
    return b"".join(encode_tree_parts(tree))


def encode_tree_parts(tree: Tree) -> list[bytes]:
    """Return the bytes of `encode_tree` as a list of parts, so that no buffer is copied."""
    buffers: list[bytes] = []

    def set_aside(buffer: bytes) -> dict[str, int]:
        buffers.append(buffer)
        return {"b": len(buffer)}

    text = json.dumps(tree, separators=(",", ":"), default=set_aside).encode()
    return [LABEL, len(text).to_bytes(4), text, *buffers]


def decode_tree(data: bytes | memoryview) -> Tree:
    """Turn the bytes of a value into a tree, whose buffers are views. Raises InvalidValue."""
    if (first := bytes(data[: len(LABEL)])) != LABEL:
        raise InvalidValue(f"expected the label {LABEL!r} first, got {first!r}")
    text_start = len(LABEL) + 4
    view = memoryview(data)
    end = text_end = text_start + int.from_bytes(data[len(LABEL) : text_start])

    def next_buffer(entry: dict[str, Any]) -> memoryview:
        nonlocal end
        size = entry.get("b")
        if len(entry) != 1 or type(size) is not int or not 0 <= size <= len(data) - end:
            raise ValueError("a buffer is not within the bytes")
        end += size
        return view[end - size : end]

    try:
        tree = json.loads(str(view[text_start:text_end], "ascii"), object_hook=next_buffer)
    except (ValueError, RecursionError) as error:
        raise InvalidValue(f"the value's text is damaged: {error}") from None
    if end != len(data):
        raise InvalidValue(f"expected a value of {end} bytes, got {len(data)}")
    return tree
