"""Encodes a Python value as bytes that are safe to decode. `tree.py` describes the format.

The value is the result of a function, and its reader does not trust the machine that ran the
function. Equal values of equal types give equal bytes, so that two machines' results can be
compared.
"""

import array
import datetime
import decimal
import enum
import fractions
import re
import sys
import uuid
import zoneinfo
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Collection
from itertools import chain
from pathlib import PosixPath, PurePath, PurePosixPath
from types import SimpleNamespace
from typing import Any

from econode.values import libraries
from econode.values.arrow import arrow_to_tree
from econode.values.classes import is_plain_data_class, may_set, name_class, read_attributes
from econode.values.sharing import mark_shared
from econode.values.tree import (
    FACTOR_BITS_MAX,
    FACTORIES,
    Numbers,
    Tree,
    Unchecked,
    encode_tree,
    is_array_interface,
    make_unsendable,
)
from econode.values.writing_numpy import numpy_to_tree
from econode.values.writing_pandas import pandas_to_tree

_PLAIN = frozenset({type(None), bool, float, bytes})
_INLINE_INT_LIMIT = 1 << 63
_SURROGATES = re.compile(r"[\ud800-\udbff][\udc00-\udfff]")
"""Matches a pair of surrogates. JSON would join it into one character, so a string that has one is
encoded as bytes."""
_LIBRARIES = {"numpy": numpy_to_tree, "pandas": pandas_to_tree, "pyarrow": arrow_to_tree}
_Attach = Callable[[PurePath], int | None]


def encode(value: Any, attach: _Attach | None = None, classes: Collection[str] = ()) -> bytes:
    """Encode a value, so that `decode` restores it completely. Raises Unsendable.

    `attach` is called for each `PosixPath` in the value. If that file is sent along with the value,
    `attach` returns the file's number; if only the path is sent, it returns None. `classes` names
    the reader's own classes that may occur, each as `module:qualname`.
    """
    return encode_tree(describe(value, attach, classes))


def describe(value: Any, attach: _Attach | None = None, classes: Collection[str] = ()) -> Tree:
    """Return the tree that `encode` writes. Raises Unsendable."""
    writer = _Writer(attach, classes)
    try:
        tree = writer.describe(value)
        return mark_shared(tree, writer.repeated) if writer.repeated else tree
    except RecursionError:
        raise make_unsendable("a value that is nested so deeply") from None


class _Writer:
    def __init__(self, attach: _Attach | None, classes: Collection[str]) -> None:
        self._attach = attach
        self._classes = classes
        self._trees: dict[int, Tree] = {}
        """The tree of each mutable object, by its `id`; None while its parts are being encoded."""
        self._kept_alive: list[Any] = []
        self.repeated: set[int] = set()

    def describe(self, value: Any) -> Tree:
        kind = type(value)
        if kind in _PLAIN or (kind is int and -_INLINE_INT_LIMIT <= value < _INLINE_INT_LIMIT):
            return value
        if kind is str and (value.isascii() or not _SURROGATES.search(value)):
            return value
        if kind in _IMMUTABLE:
            return self._node(*_IMMUTABLE[kind](value))
        if id(value) in self._trees:
            if (tree := self._trees[id(value)]) is None:
                raise make_unsendable("a value that contains itself")
            self.repeated.add(id(tree))
            return tree
        self._trees[id(value)] = None
        tree = (
            self._node(*_MUTABLE[kind](value)) if kind in _MUTABLE else self._other_to_tree(value)
        )
        if tree is None:
            raise make_unsendable(f"a {kind.__module__}.{kind.__qualname__}")
        if kind in _MUTABLE or _has_identity(value, tree):
            self._trees[id(value)] = tree
            self._kept_alive.append(value)
        else:
            del self._trees[id(value)]
        return tree

    def _node(self, kind: str, *parts: Any) -> Tree:
        return [kind, *map(self.describe, parts)]

    def _other_to_tree(self, value: Any) -> Tree:
        kind = type(value)
        if kind in (set, frozenset):
            return [kind.__name__, *sorted(map(self.describe, value), key=encode_tree)]
        if kind is PosixPath:
            number = None if self._attach is None else self._attach(value)
            if number is None:
                return self._node("path", str(value))
            return ["file", number]
        if parts := libraries.split_object(value, self._classes):
            return self._node(*parts)
        if library := _LIBRARIES.get(str(kind.__module__).partition(".")[0]):
            return library(value, self.describe)
        if isinstance(value, datetime.tzinfo):
            parts = _split_zone(value)
        else:
            parts = _split_own_instance(value) if name_class(kind) in self._classes else None
        return parts and self._node(*parts)


def _has_identity(value: Any, tree: Tree) -> bool:
    """Whether the object is mutable, so that two references to it must be decoded as one object."""
    kind = tree[0]
    if kind == "instance":
        return not isinstance(value, tuple) or hasattr(value, "__dict__")
    if kind in libraries.KINDS:
        return libraries.KINDS[kind].is_mutable
    is_index = kind in ("index", "range_index", "levels")
    return kind == "set" or (hasattr(value, "__setitem__") and not is_index)


def _split_own_instance(value: Any) -> tuple[Any, ...] | None:
    kind: type = type(value)
    if isinstance(value, enum.Flag):
        return "member", name_class(kind), value._value_
    if isinstance(value, enum.Enum):
        is_listed = type(value).__members__.get(value._name_) is value
        return ("member", name_class(kind), value._name_) if is_listed else None
    if not is_plain_data_class(kind):
        return None
    items = tuple(tuple.__iter__(value)) if isinstance(value, tuple) else ()
    return "instance", name_class(kind), items, _check_attributes(value, read_attributes(value))


def _check_attributes(value: Any, attributes: dict[str, Any]) -> dict[str, Any]:
    for name in attributes:
        if not may_set(type(value), name):
            raise make_unsendable(f"a {type(value).__qualname__} with the attribute {name!r}")
    return attributes


def _split_zone(zone: Any) -> tuple[Any, ...] | None:
    name = name_class(type(zone))
    if type(zone) is zoneinfo.ZoneInfo and zone.key:
        return "zone", zone.key
    if name == "dateutil.tz.tz:tzutc":
        return ("dateutil_utc",)
    if name == "dateutil.tz.tz:tzoffset":
        return "dateutil_offset", zone.tzname(None), zone.utcoffset(None)
    if name.startswith(("pytz:", "pytz.")) and zone.zone:
        if zone is sys.modules["pytz"].timezone(zone.zone):
            return "pytz", zone.zone
        return "pytz", zone.zone, zone._utcoffset, zone._dst, zone._tzname
    return None


def _split_time(value: Any) -> tuple[Any, ...]:
    return type(value).__name__, value.replace(tzinfo=None).isoformat(), value.fold, value.tzinfo


def _split_bounded_integers(kind: str, *factors: int) -> tuple[Any, ...]:
    if max(int(factor).bit_length() for factor in factors) > FACTOR_BITS_MAX:
        raise make_unsendable(
            f"a {kind} of more than {FACTOR_BITS_MAX} bits", "return its integers"
        )
    return kind, *map(int, factors)


def _split_dict(items: dict[Any, Any]) -> tuple[Any, ...]:
    if is_array_interface(items):
        raise make_unsendable(
            "a dict in the form of numpy's array interface", "rename its key 'typestr'"
        )
    return "dict", *chain.from_iterable(items.items())


def _copy_items(mapping: Any) -> dict[Any, Any]:
    if vars(mapping):
        raise make_unsendable(f"a {type(mapping).__name__} with attributes")
    return dict(mapping.items())


def _split_defaultdict(mapping: Any) -> tuple[Any, ...]:
    name = getattr(mapping.default_factory, "__name__", "")
    if FACTORIES.get(name) is not mapping.default_factory:
        raise make_unsendable(
            "a defaultdict whose factory is not a builtin type", "convert it by dict"
        )
    return "defaultdict", name, dict(mapping)


_IMMUTABLE: dict[type, Callable[[Any], tuple[Any, ...]]] = {
    tuple: lambda value: ("tuple", *value),
    int: lambda value: ("int", hex(value)),
    str: lambda value: ("str", value.encode(errors="surrogatepass")),
    complex: lambda value: ("complex", value.real, value.imag),
    range: lambda value: _split_bounded_integers("range", value.start, value.stop, value.step),
    slice: lambda value: ("slice", value.start, value.stop, value.step),
    type(...): lambda _: ("ellipsis",),
    decimal.Decimal: lambda value: ("decimal", str(value)),
    fractions.Fraction: lambda value: _split_bounded_integers(
        "fraction", value.numerator, value.denominator
    ),
    uuid.UUID: lambda value: ("uuid", value.hex, value.is_safe.name),
    PurePosixPath: lambda value: ("pure_path", str(value)),
    datetime.datetime: _split_time,
    datetime.time: _split_time,
    datetime.date: lambda value: ("date", value.isoformat()),
    datetime.timedelta: lambda value: ("timedelta", value.days, value.seconds, value.microseconds),
    datetime.timezone: lambda value: ("offset", *value.__getinitargs__()),
    Numbers: lambda value: ("numbers", value.dtype, value.data),
    Unchecked: lambda value: ("unchecked", value.value),
}
"""For each immutable type: a function that returns the name of a value's kind, and its parts."""
_MUTABLE: dict[type, Callable[[Any], tuple[Any, ...]]] = {
    list: lambda value: ("list", *value),
    dict: _split_dict,
    bytearray: lambda value: ("bytearray", bytes(value)),
    array.array: lambda value: ("packed", value.typecode, tuple(value)),
    deque: lambda value: ("deque", tuple(value), value.maxlen),
    Counter: lambda value: ("counter", _copy_items(value)),
    OrderedDict: lambda value: ("ordered", _copy_items(value)),
    defaultdict: _split_defaultdict,
    SimpleNamespace: lambda value: ("namespace", _check_attributes(value, dict(vars(value)))),
}
