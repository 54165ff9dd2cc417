"""Turns bytes from a stranger into a Python value; see `tree.py`. Only `_KINDS` are ever built."""

import datetime
import decimal
import fractions
import re
import zoneinfo
from collections import Counter
from collections.abc import Callable, Mapping, Sequence
from importlib import import_module
from typing import Any

from econode.values.classes import build_instance, find_member
from econode.values.tree import DTYPE, InvalidValue, Tree, read_tree

_KEYS_PER_HASH_MAX = 64
"""On average over all keys. Those that share a hash take quadratic time to put into a table."""
_FACTOR_BITS_MAX = 1 << 17
"""Of the numbers that fractions and ranges divide, which takes quadratic time."""
_FREQUENCY = re.compile(r"-?[0-9]{0,9}[A-Za-z]{1,5}(-[0-9A-Z]{1,4})?")


def decode(
    data: bytes, files: Sequence[Any] = (), classes: Mapping[str, type] | None = None
) -> Any:
    """Turn bytes into a value. `files` stand in for the files that it names, by their numbers.

    Raises InvalidValue, or ImportError if the value needs numpy or pandas and that is missing.
    """
    tree, kinds = read_tree(data), {**_KINDS, "file": lambda at: files[_expect(at, int)]}
    own = classes or {}
    kinds["member"] = lambda name, key: find_member(own[name], key)
    kinds["instance"] = lambda name, items, attributes: build_instance(
        own[name], _expect(items, tuple), _expect(attributes, dict)
    )

    def build(node: Tree) -> Any:
        if type(node) is list:
            return kinds[node[0]](*map(build, node[1:]))
        return bytes(node) if type(node) is memoryview else node

    try:
        return build(tree)
    except (ImportError, MemoryError):
        raise
    except Exception as error:  # the libraries refuse wrong parts by many types of errors
        detail = f"{type(error).__name__}: {error!s:.200}"
        raise InvalidValue(f"the value's parts do not fit together: {detail}") from None


def _expect(part: Any, *kinds: type) -> Any:
    if not isinstance(part, kinds):
        raise TypeError(f"expected {kinds[0].__name__}, got {type(part).__name__}")
    return part


def _check_keys(keys: Sequence[Any]) -> Sequence[Any]:
    if sum(n * n for n in Counter(map(hash, keys)).values()) > _KEYS_PER_HASH_MAX * len(keys):
        raise ValueError("too many keys have the same hash")
    return keys


def _check_factors(parts: Sequence[int]) -> Sequence[int]:
    if max(_expect(each, int).bit_length() for each in parts) > _FACTOR_BITS_MAX:
        raise ValueError(f"a fraction or a range has more than {_FACTOR_BITS_MAX} bits")
    return parts


def _build_range(*bounds: int) -> range:
    return range(*_check_factors(bounds))


def _build_clock(kind: Any) -> Callable[[str, int, Any], Any]:
    return lambda text, fold, zone: kind.fromisoformat(text).replace(tzinfo=zone, fold=fold)


# --- numpy ---------------------------------------------------------------------------------------


def _numpy() -> Any:
    return import_module("numpy")


def _build_array(dtype: str, shape: tuple[int, ...], data: bytes) -> Any:
    if not DTYPE.fullmatch(dtype):
        raise ValueError(f"no array may have the type {dtype!r}")
    numpy = _numpy()
    if dtype.startswith("<U") and numpy.frombuffer(data, "<u4").max(initial=0) > 0x10FFFF:
        raise ValueError("an array of text holds a number that is no character")
    return numpy.frombuffer(_expect(data, bytes), dtype).reshape(_expect(shape, tuple)).copy()


def _build_objects(shape: tuple[int, ...], *items: Any) -> Any:
    return _numpy().fromiter(items, object, len(items)).reshape(_expect(shape, tuple))


def _build_records(shape: tuple[int, ...], fields: dict[str, Any]) -> Any:
    if not fields or any(_as_array(each).shape[: len(shape)] != shape for each in fields.values()):
        raise ValueError("the fields of an array differ in shape")
    dtype = [(name, each.dtype, each.shape[len(shape) :]) for name, each in fields.items()]
    records = _numpy().empty(shape, dtype)
    for name, each in fields.items():
        records[name] = each
    return records


def _as_array(part: Any) -> Any:
    return _expect(part, _numpy().ndarray)


# --- pandas --------------------------------------------------------------------------------------


def _pandas() -> Any:
    return import_module("pandas")


def _as_column(part: Any) -> Any:
    """A lazy part, such as a range, must not pass: it could stand for more than fits in memory."""
    if _expect(part, _numpy().ndarray, _pandas().api.extensions.ExtensionArray).ndim != 1:
        raise ValueError("a column has more or less than one dimension")
    return part


def _as_index(part: Any, *, is_stored: bool = False) -> Any:
    if is_stored and isinstance(part, _pandas().RangeIndex) and len(part) > 1 << 16:
        raise ValueError("a range stands where the values should")
    return _expect(part, _pandas().Index)


def _as_frequency(text: str) -> str:
    if not _FREQUENCY.fullmatch(text):
        raise ValueError(f"{text!r} is not a frequency")
    return text


def _build_series(name: Any, index: Any, column: Any) -> Any:
    if len(_as_column(column)) != len(_as_index(index)):
        raise ValueError(f"a column has {len(column)} rows, and its index {len(index)}")
    return _pandas().Series(column, index, column.dtype, name, copy=False)


def _build_frame(index: Any, names: Any, *columns: Any) -> Any:
    rows = _pandas().RangeIndex(len(_as_index(index)))
    series = {at: _build_series(None, rows, each) for at, each in enumerate(columns)}
    frame = _pandas().DataFrame(series, rows)
    frame.index, frame.columns = index, _as_index(names)
    return frame


def _build_index(name: Any, frequency: str | None, column: Any) -> Any:
    pandas = _pandas()
    index = pandas.Index(_as_column(column), column.dtype, name=name, tupleize_cols=False)
    if frequency and isinstance(index, pandas.DatetimeIndex | pandas.TimedeltaIndex):
        try:
            index.freq = _as_frequency(frequency)
        except ValueError:  # a custom calendar's name does not describe it; the times are right
            return index
    return index


def _build_zoned(in_utc: Any, zone: datetime.tzinfo) -> Any:
    if _as_column(in_utc).dtype.kind != "M":
        raise ValueError("a column of times holds no times")
    times = _pandas().DatetimeIndex(in_utc).tz_localize(datetime.UTC)
    return times.tz_convert(_expect(zone, datetime.tzinfo)).array


def _build_strings(has_na: bool, *texts: str | None) -> Any:
    pandas, items = _pandas(), [_expect(each, str, type(None)) for each in texts]
    return pandas.array(items, pandas.StringDtype() if has_na else "str")


def _build_nullable(values: Any, mask: Any) -> Any:
    arrays = _pandas().arrays
    kinds = {"b": arrays.BooleanArray, "f": arrays.FloatingArray}
    return kinds.get(values.dtype.kind, arrays.IntegerArray)(_as_column(values), _as_column(mask))


_KINDS: dict[str, Callable[..., Any]] = {
    "list": lambda *items: list(items),
    "tuple": lambda *items: items,
    "dict": lambda *parts: dict(zip(_check_keys(parts[::2]), parts[1::2], strict=True)),
    "set": lambda *items: set(_check_keys(items)),
    "frozenset": lambda *items: frozenset(_check_keys(items)),
    "unchecked": lambda value: value,
    "int": lambda text: int(text, 16),
    "complex": lambda real, imaginary: complex(real, imaginary),
    "range": _build_range,
    "decimal": lambda text: decimal.Decimal(_expect(text, str)),
    "fraction": lambda *parts: fractions.Fraction(*_check_factors(parts)),
    "datetime": _build_clock(datetime.datetime),
    "time": _build_clock(datetime.time),
    "date": datetime.date.fromisoformat,
    "timedelta": datetime.timedelta,
    "zone": lambda key: zoneinfo.ZoneInfo(_expect(key, str)),
    "offset": lambda offset: datetime.timezone(offset),
    "array": _build_array,
    "scalar": lambda *parts: _build_array(*parts)[()],
    "objects": _build_objects,
    "records": _build_records,
    "masked": lambda data, mask: _numpy().ma.MaskedArray(_as_array(data), _as_array(mask)),
    "frame": _build_frame,
    "series": _build_series,
    "index": _build_index,
    "range_index": lambda name, *bounds: _pandas().RangeIndex(_build_range(*bounds), name=name),
    "multi_index": lambda *levels: _pandas().MultiIndex.from_arrays(
        [_as_index(each, is_stored=True) for each in levels]
    ),
    "element": lambda column: _pandas().Index(_as_column(column))[0],
    "na": lambda: _pandas().NA,
    "nat": lambda: _pandas().NaT,
    "categorical": lambda codes, names, is_ordered: _pandas().Categorical.from_codes(
        _as_column(codes), _as_index(names), _expect(is_ordered, bool)
    ),
    "zoned": _build_zoned,
    "periods": lambda ordinals, frequency: _pandas().arrays.PeriodArray(
        _as_column(ordinals), _pandas().PeriodDtype(_as_frequency(frequency))
    ),
    "intervals": lambda left, right, closed: _pandas().arrays.IntervalArray.from_arrays(
        _as_index(left, is_stored=True), _as_index(right, is_stored=True), closed
    ),
    "strings": _build_strings,
    "nullable": _build_nullable,
}
