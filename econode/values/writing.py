"""Turns a Python value into bytes; see `tree.py`. Equal values of equal types give equal bytes."""

import datetime
import decimal
import enum
import fractions
import sys
import zoneinfo
from collections.abc import Callable, Collection, Mapping
from pathlib import PurePath
from typing import Any

from econode.values.classes import is_simple, may_set, name_class, read_attributes
from econode.values.tree import DTYPE, Tree, Unchecked, Unsendable, write_tree

_PLAIN = frozenset({type(None), bool, float, str})
_SMALL = 1 << 63


def encode(
    value: Any, attach: Callable[[PurePath], int] | None = None, classes: Collection[str] = ()
) -> bytes:
    """Turn a value into bytes, from which it comes back whole. Raises Unsendable.

    `attach` numbers each file whose path is in the value. `classes` names the reader's own classes,
    each as `module:qualname`.
    """
    return write_tree(describe(value, attach, classes))


def describe(
    value: Any, attach: Callable[[PurePath], int] | None = None, classes: Collection[str] = ()
) -> Tree:
    """Return the tree that `encode` writes. Raises Unsendable."""
    try:
        return _Writer(attach, classes).describe(value)
    except RecursionError:
        raise Unsendable("the value contains itself, or is nested too deeply") from None


class _Writer:
    def __init__(self, attach: Callable[[PurePath], int] | None, classes: Collection[str]) -> None:
        self._attach, self._classes = attach, classes

    def describe(self, value: Any) -> Tree:
        if type(value) in _PLAIN or (type(value) is int and -_SMALL <= value < _SMALL):
            return value
        if name_class(type(value)) in self._classes:
            return self._describe_own(value)
        numpy, pandas = sys.modules.get("numpy"), sys.modules.get("pandas")
        if numpy and isinstance(value, numpy.ndarray | numpy.generic):
            return self._describe_numpy(numpy, value)
        if pandas and (tree := self._describe_pandas(pandas, value)):
            return tree
        if tree := self._describe_container(value) or _describe_time(value):
            return tree
        return self._describe_other(value)

    def _describe_own(self, value: Any) -> Tree:
        kind = type(value)
        if isinstance(value, enum.Enum):
            key = value._value_ if isinstance(value, enum.Flag) else value._name_
            return self._node("member", name_class(kind), key)
        if not is_simple(kind) or not all(may_set(kind, x) for x in read_attributes(value)):
            raise _refuse(value)
        items = tuple(value) if isinstance(value, tuple) else ()
        return self._node("instance", name_class(kind), items, read_attributes(value))

    def _node(self, kind: str, *parts: Any) -> Tree:
        return [kind, *map(self.describe, parts)]

    def _describe_container(self, value: Any) -> Tree:
        if isinstance(value, list | tuple):
            return self._node("list" if isinstance(value, list) else "tuple", *value)
        if isinstance(value, Mapping):
            return self._node("dict", *(part for pair in value.items() for part in pair))
        if isinstance(value, set | frozenset):
            kind = "set" if isinstance(value, set) else "frozenset"
            return [kind, *sorted(map(self.describe, value), key=write_tree)]
        if isinstance(value, Unchecked):
            return self._node("unchecked", value.value)
        return None

    def _describe_other(self, value: Any) -> Tree:
        match value:
            case bytes() | bytearray() | memoryview():
                return bytes(value)
            case int():
                return int(value) if -_SMALL <= value < _SMALL else ["int", hex(value)]
            case float():
                return float(value)
            case str():
                return str.__str__(value)
            case complex():
                return ["complex", value.real, value.imag]
            case range():
                return self._node("range", value.start, value.stop, value.step)
            case decimal.Decimal():
                return ["decimal", str(value)]
            case fractions.Fraction():
                return self._node("fraction", value.numerator, value.denominator)
            case PurePath() if self._attach is not None:
                return ["file", self._attach(value)]
        raise _refuse(value)

    def _describe_numpy(self, numpy: Any, value: Any) -> Tree:
        if isinstance(value, numpy.ma.MaskedArray):
            return self._node("masked", value.data, numpy.ma.getmaskarray(value))
        if isinstance(value, str | bytes):
            return self.describe(value.item())  # type: ignore[union-attr]
        array = numpy.asarray(value)
        if array.dtype.kind in "OT":
            return self._node("objects", array.shape, *array.ravel().tolist())
        if array.dtype.names:
            return self._node("records", array.shape, {x: array[x] for x in array.dtype.names})
        dtype = array.dtype.newbyteorder("<")
        if not DTYPE.fullmatch(dtype.str):
            raise Unsendable(f"an array of {array.dtype} cannot be returned; convert it by astype")
        kind = "scalar" if isinstance(value, numpy.generic) else "array"
        data = array.astype(dtype, copy=False).tobytes()
        return [kind, dtype.str, ["tuple", *array.shape], data]

    def _describe_pandas(self, pandas: Any, value: Any) -> Tree:
        if isinstance(value, pandas.DataFrame):
            columns = (self._describe_column(pandas, each) for _, each in value.items())
            return [*self._node("frame", value.index, value.columns), *columns]
        if isinstance(value, pandas.Series):
            head = self._node("series", value.name, value.index)
            return [*head, self._describe_column(pandas, value)]
        if isinstance(value, pandas.RangeIndex):
            return self._node("range_index", value.name, value.start, value.stop, value.step)
        if isinstance(value, pandas.MultiIndex):
            return self._node("multi_index", *map(value.get_level_values, range(value.nlevels)))
        if isinstance(value, pandas.Index):
            head = self._node("index", value.name, getattr(value, "freqstr", None))
            return [*head, self._describe_column(pandas, value)]
        if isinstance(value, pandas.api.extensions.ExtensionArray):
            return self._describe_column(pandas, value)
        if value is pandas.NA or value is pandas.NaT:
            return ["na" if value is pandas.NA else "nat"]
        if isinstance(value, pandas.Timestamp | pandas.Timedelta | pandas.Period | pandas.Interval):
            return ["element", self._describe_column(pandas, pandas.Index([value]))]
        return None

    def _describe_column(self, pandas: Any, column: Any) -> Tree:
        dtype, array = column.dtype, getattr(column, "array", column)
        if isinstance(dtype, sys.modules["numpy"].dtype):
            return self.describe(column.to_numpy())
        if isinstance(dtype, pandas.CategoricalDtype):
            return self._node("categorical", array.codes, dtype.categories, bool(dtype.ordered))
        if isinstance(dtype, pandas.DatetimeTZDtype):
            in_utc = array.tz_convert(None).to_numpy()
            return ["zoned", self.describe(in_utc), _describe_zone(dtype.tz)]
        if isinstance(dtype, pandas.PeriodDtype):
            return self._node("periods", array.asi8, array.freqstr)
        if isinstance(dtype, pandas.IntervalDtype):
            return self._node("intervals", array.left, array.right, array.closed)
        if isinstance(dtype, pandas.StringDtype):
            texts = array.to_numpy(dtype=object, na_value=None).tolist()
            return ["strings", dtype.na_value is pandas.NA, *texts]
        masked = (
            pandas.arrays.IntegerArray,
            pandas.arrays.FloatingArray,
            pandas.arrays.BooleanArray,
        )
        if isinstance(array, masked):
            values = array.to_numpy(dtype=dtype.numpy_dtype, na_value=dtype.numpy_dtype.type(0))
            return self._node("nullable", values, array.isna())
        raise Unsendable(f"a column of {dtype} cannot be returned; convert it by astype")


def _describe_time(value: Any) -> Tree:
    match value:
        case datetime.datetime() | datetime.time():
            kind = "datetime" if isinstance(value, datetime.datetime) else "time"
            text = value.replace(tzinfo=None).isoformat()
            return [kind, text, value.fold, value.tzinfo and _describe_zone(value.tzinfo)]
        case datetime.date():
            return ["date", value.isoformat()]
        case datetime.timedelta():
            return ["timedelta", value.days, value.seconds, value.microseconds]
    return None


def _describe_zone(zone: datetime.tzinfo) -> Tree:
    key = zone.key if isinstance(zone, zoneinfo.ZoneInfo) else getattr(zone, "zone", None)
    if key:
        return ["zone", key]
    if (offset := zone.utcoffset(None)) is None:
        raise _refuse(zone)
    return ["offset", _describe_time(offset)]


def _refuse(value: Any) -> Unsendable:
    kind = type(value)
    return Unsendable(
        f"a {kind.__module__}.{kind.__qualname__} cannot be returned, because results are never"
        " unpickled; return builtins, dataclasses, numpy arrays, pandas tables, or the Path of a"
        " file that the function wrote"
    )
