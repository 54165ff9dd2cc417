"""Decodes untrusted bytes into a Python value. `tree.py` describes the format.

The bytes are the result of a function that ran on another machine. Unlike unpickling, decoding
builds only a closed list of types: those in `_KINDS`, those in `libraries.KINDS`, and the classes
that the caller names.
"""

import array
import datetime
import decimal
import fractions
import uuid
import zoneinfo
from collections import Counter, OrderedDict, defaultdict, deque
from collections.abc import Callable, Mapping, Sequence
from functools import partial
from importlib import import_module
from pathlib import PosixPath, PurePosixPath
from types import SimpleNamespace
from typing import Any

from econode.values import libraries
from econode.values.arrow import ARROW_KINDS
from econode.values.classes import build_instance, find_enum_member, may_set
from econode.values.sharing import is_inflated
from econode.values.tree import (
    DTYPE,
    FACTOR_BITS_MAX,
    FACTORIES,
    FREQUENCY,
    InvalidValue,
    Numbers,
    Tree,
    are_levels_bounded,
    decode_tree,
    expect,
    is_array_interface,
)

_KEYS_PER_HASH_MAX = 64
"""The most keys of a dict or set that may share one hash, on average. An attacker could choose
colliding keys, which take quadratic time to insert."""


def decode(
    data: bytes | memoryview, files: Sequence[Any] = (), classes: Mapping[str, type] | None = None
) -> Any:
    """Decode bytes into a value. Where the value refers to a file by its number, it gets that entry
    of `files`. `classes` are the caller's own classes that may be built, by `module:qualname`.

    Raises InvalidValue, or ImportError if the value needs a library that is missing.
    """
    tree = decode_tree(data)
    kinds = dict(_KINDS)
    own_classes = classes or {}
    kinds["file"] = lambda index: files[expect(index, int)]
    kinds["member"] = lambda name, key: find_enum_member(own_classes[name], key)
    kinds["instance"] = lambda name, items, attributes: build_instance(
        own_classes[name], expect(items, tuple), expect(attributes, dict)
    )
    kinds["constant"] = libraries.load_constant

    def find_builder(name: str) -> Callable[..., Any]:
        return kinds.get(name) or partial(
            libraries.build_object, libraries.KINDS[name], own_classes
        )

    scopes: list[dict[str, Any]] = [{}]
    is_size_checked = False

    def share(number: int, value: Any) -> Any:
        nonlocal is_size_checked
        if not is_size_checked and is_inflated(tree):
            raise ValueError("the same parts appear too many times")
        is_size_checked = True
        scopes[-1][hex(number)] = value
        return value

    kinds.update(shared=share, again=lambda number: scopes[-1][hex(number)])

    def build(node: Tree) -> Any:
        if type(node) is not list:
            return bytes(node) if type(node) is memoryview else node
        if node[0] != "unchecked":
            return find_builder(node[0])(*map(build, node[1:]))
        scopes.append({})
        (value,) = map(build, node[1:])
        scopes.pop()
        return value

    try:
        return build(tree)
    except (ImportError, MemoryError):
        raise
    except Exception as error:  # the libraries refuse wrong parts by many types of errors
        detail = f"{type(error).__name__}: {error!s:.200}"
        raise InvalidValue(f"the value's parts do not fit together: {detail}") from None


def _check_hash_collisions(keys: Sequence[Any]) -> Sequence[Any]:
    keys_per_hash = Counter(map(hash, keys)).values()
    if sum(count * count for count in keys_per_hash) > _KEYS_PER_HASH_MAX * len(keys):
        raise ValueError("too many keys have the same hash")
    return keys


def _build_dict(*parts: Any) -> dict[Any, Any]:
    items = dict(zip(_check_hash_collisions(parts[::2]), parts[1::2], strict=True))
    if is_array_interface(items):
        raise ValueError("a dict has the form of numpy's array interface")
    return items


def _check_integer_sizes(parts: Sequence[int]) -> Sequence[int]:
    if max(expect(number, int).bit_length() for number in parts) > FACTOR_BITS_MAX:
        raise ValueError(f"a fraction or a range has more than {FACTOR_BITS_MAX} bits")
    return parts


def _build_range(*bounds: int) -> range:
    return range(*_check_integer_sizes(bounds))


def _make_time_builder(kind: Any) -> Callable[[str, int, Any], Any]:
    return lambda text, fold, zone: kind.fromisoformat(text).replace(tzinfo=zone, fold=fold)


def _build_namespace(attributes: dict[str, Any]) -> SimpleNamespace:
    if not all(may_set(SimpleNamespace, name) for name in expect(attributes, dict)):
        raise ValueError("a namespace has an attribute that Python reserves")
    return SimpleNamespace(**attributes)


def _build_pytz(key: str, *transition: Any) -> Any:
    zone = import_module("pytz").timezone(expect(key, str))
    return zone._tzinfos[transition] if transition else zone


# --- numpy ---------------------------------------------------------------------------------------


def _numpy() -> Any:
    return import_module("numpy")


def _build_array(dtype: str, shape: tuple[int, ...], data: bytes) -> Any:
    if not DTYPE.fullmatch(dtype):
        raise ValueError(f"no array may have the type {dtype!r}")
    numpy = _numpy()
    if dtype.startswith("<U") and numpy.frombuffer(data, "<u4").max(initial=0) > 0x10FFFF:
        raise ValueError("an array of text holds a number that is no character")
    return numpy.frombuffer(expect(data, bytes), dtype).reshape(_as_shape(shape)).copy()


def _build_objects(shape: tuple[int, ...], *items: Any) -> Any:
    return _numpy().fromiter(items, object, len(items)).reshape(_as_shape(shape))


def _build_records(shape: tuple[int, ...], fields: dict[str, Any], is_aligned: bool = False) -> Any:
    shape = _as_shape(shape)
    fields = expect(fields, dict)
    if not fields or any(
        _as_array(field).shape[: len(shape)] != shape for field in fields.values()
    ):
        raise ValueError("the fields of an array differ in shape")
    dtype = [(name, field.dtype, field.shape[len(shape) :]) for name, field in fields.items()]
    records = _numpy().zeros(shape, _numpy().dtype(dtype, align=expect(is_aligned, bool)))
    if not records.itemsize:  # empty records would let a few bytes stand for a huge array
        raise ValueError("the records of an array are empty")
    for name, field in fields.items():
        records[name] = field
    return records


def _build_masked(data: Any, mask: Any, fill: Any = None, is_hard: bool = False) -> Any:
    numpy = _numpy()
    mask = numpy.ma.nomask if mask is None else _as_array(mask)
    expect(fill, numpy.generic, numpy.ndarray, str, bytes, int, float, type(None))
    if fill is not None and _as_array(data).itemsize > data.nbytes + 4096:
        raise ValueError("a fill value is far larger than its array")
    return numpy.ma.MaskedArray(
        _as_array(data), mask, fill_value=fill, hard_mask=expect(is_hard, bool)
    )


def _build_texts(objects: Any) -> Any:
    for text in _as_array(objects).flat:
        expect(text, str)
    return objects.astype("T")


def _build_text_scalar(text: str | bytes) -> Any:
    if type(text) is str:
        return _numpy().str_(text)
    return _numpy().bytes_(expect(text, bytes))


def _as_shape(part: Any) -> tuple[int, ...]:
    return tuple(expect(size, int) for size in expect(part, tuple))


def _as_array(part: Any) -> Any:
    return expect(part, _numpy().ndarray)


# --- pandas --------------------------------------------------------------------------------------


def _pandas() -> Any:
    return import_module("pandas")


def _as_column(part: Any) -> Any:
    """Check that a part is a one-dimensional array.

    A lazy part, such as a range, is refused: it could stand for more than fits in memory.
    """
    if expect(part, _numpy().ndarray, _pandas().api.extensions.ExtensionArray).ndim != 1:
        raise ValueError("a column has more or less than one dimension")
    return part


def _as_index(part: Any, *, is_stored: bool = False) -> Any:
    if is_stored and isinstance(part, _pandas().RangeIndex) and len(part) > 1 << 16:
        raise ValueError("a range stands where the values should")
    return expect(part, _pandas().Index)


def _as_frequency(text: str) -> str:
    if not FREQUENCY.fullmatch(text):
        raise ValueError(f"{text!r} is not a frequency")
    return text


def _build_series(name: Any, index: Any, column: Any) -> Any:
    if len(_as_column(column)) != len(_as_index(index)):
        raise ValueError(f"a column has {len(column)} rows, and its index {len(index)}")
    return _pandas().Series(column, index, column.dtype, name, copy=False)


def _build_frame(index: Any, names: Any, *columns: Any) -> Any:
    rows = _pandas().RangeIndex(len(_as_index(index)))
    series = {
        position: _build_series(None, rows, column) for position, column in enumerate(columns)
    }
    frame = _pandas().DataFrame(series, rows)
    frame.index, frame.columns = index, _as_index(names)
    return frame


def _build_index(name: Any, frequency: str | None, column: Any) -> Any:
    pandas = _pandas()
    index = pandas.Index(_as_column(column), column.dtype, name=name, tupleize_cols=False)
    if frequency and isinstance(index, pandas.DatetimeIndex | pandas.TimedeltaIndex):
        try:
            index.freq = _as_frequency(frequency)
        except ValueError:  # a custom calendar cannot be rebuilt from its name; keep the times
            return index
    return index


def _build_tz_aware_times(in_utc: Any, zone: datetime.tzinfo) -> Any:
    if _as_column(in_utc).dtype.kind != "M":
        raise ValueError("a column of times holds no times")
    times = _pandas().DatetimeIndex(in_utc).tz_localize(datetime.UTC)
    return times.tz_convert(expect(zone, datetime.tzinfo)).array


def _build_strings(has_na: bool, *texts: str | None) -> Any:
    pandas = _pandas()
    items = [expect(text, str, type(None)) for text in texts]
    return pandas.array(items, pandas.StringDtype() if has_na else "str")


def _build_stored_strings(storage: str, has_na: bool, *texts: str | None) -> Any:
    options = {} if has_na or storage == "pyarrow_numpy" else {"na_value": _numpy().nan}
    dtype = _pandas().StringDtype(expect(storage, str), **options)
    return _pandas().array([expect(text, str, type(None)) for text in texts], dtype)


def _restore_attrs_and_flags(table: Any, attrs: dict[Any, Any], allows_duplicates: bool) -> Any:
    expect(table, _pandas().DataFrame, _pandas().Series).attrs = expect(attrs, dict)
    table.flags.allows_duplicate_labels = expect(allows_duplicates, bool)
    return table


def _build_multi_index(names: Any, sorted_by: int | None, levels: Any, *codes: Any) -> Any:
    levels = [_as_index(level) for level in expect(levels, tuple)]
    if any(_as_array(_as_column(column)).dtype.kind != "i" for column in codes):
        raise ValueError("the codes of an index are not integers")
    if not are_levels_bounded(levels, min(map(len, codes))):
        raise ValueError("an index has too many unused labels")
    return _pandas().MultiIndex(
        levels, codes, expect(sorted_by, int, type(None)), expect(names, tuple)
    )


def _build_timestamp(in_utc: Any, zone: datetime.tzinfo | None) -> Any:
    time = _pandas().Timestamp(expect(in_utc, _numpy().datetime64))
    if zone is None:
        return time
    return time.tz_localize(datetime.UTC).tz_convert(expect(zone, datetime.tzinfo))


def _build_nullable(values: Any, mask: Any) -> Any:
    arrays = _pandas().arrays
    kinds = {"b": arrays.BooleanArray, "f": arrays.FloatingArray}
    return kinds.get(values.dtype.kind, arrays.IntegerArray)(_as_column(values), _as_column(mask))


_KINDS: dict[str, Callable[..., Any]] = {
    "list": lambda *items: list(items),
    "tuple": lambda *items: items,
    "dict": _build_dict,
    "set": lambda *items: set(_check_hash_collisions(items)),
    "frozenset": lambda *items: frozenset(_check_hash_collisions(items)),
    "str": lambda data: expect(data, bytes).decode(errors="surrogatepass"),
    "bytearray": lambda data: bytearray(expect(data, bytes)),
    "packed": lambda code, items: array.array(code, expect(items, tuple)),
    "deque": lambda items, limit: deque(expect(items, tuple), limit),
    "counter": lambda items: Counter(expect(items, dict)),
    "ordered": lambda items: OrderedDict(expect(items, dict)),
    "defaultdict": lambda name, items: defaultdict(
        FACTORIES[name] if name else None, expect(items, dict)
    ),
    "namespace": _build_namespace,
    "slice": slice,
    "ellipsis": lambda: ...,
    "uuid": lambda text, safety: uuid.UUID(expect(text, str), is_safe=uuid.SafeUUID[safety]),
    "pure_path": lambda text: PurePosixPath(expect(text, str)),
    "path": lambda text: PosixPath(expect(text, str)),
    "numbers": lambda dtype, data: Numbers(expect(dtype, str), expect(data, bytes)),
    "int": lambda text: int(text, 16),
    "complex": lambda real, imaginary: complex(real, imaginary),
    "range": _build_range,
    "decimal": lambda text: decimal.Decimal(expect(text, str)),
    "fraction": lambda *parts: fractions.Fraction(*_check_integer_sizes(parts)),
    "datetime": _make_time_builder(datetime.datetime),
    "time": _make_time_builder(datetime.time),
    "date": datetime.date.fromisoformat,
    "timedelta": datetime.timedelta,
    "zone": lambda key: zoneinfo.ZoneInfo(expect(key, str)),
    "offset": datetime.timezone,
    "array": _build_array,
    "scalar": lambda *parts: _build_array(*parts)[()],
    "objects": _build_objects,
    "records": _build_records,
    "record": lambda part: _as_array(part)[()],
    "texts": _build_texts,
    "text_scalar": _build_text_scalar,
    "dtype": lambda part: part.dtype,
    "big_endian": lambda part: _as_array(part).astype(part.dtype.newbyteorder(">")),
    "fortran": lambda part: _as_array(part).copy("F"),
    "matrix": lambda part: _as_array(part).view(_numpy().matrix),
    "recarray": lambda part: _as_array(part).view(_numpy().recarray),
    "masked": _build_masked,
    "masked_constant": lambda: _numpy().ma.masked,
    "frame": _build_frame,
    "series": _build_series,
    "index": _build_index,
    "range_index": lambda name, *bounds: _pandas().RangeIndex(_build_range(*bounds), name=name),
    "multi_index": lambda *levels: _pandas().MultiIndex.from_arrays(
        [_as_index(level, is_stored=True) for level in levels]
    ),
    "element": lambda column: _pandas().Index(_as_column(column))[0],
    "na": lambda: _pandas().NA,
    "nat": lambda: _pandas().NaT,
    "categorical": lambda codes, names, is_ordered: _pandas().Categorical.from_codes(
        _as_column(codes), _as_index(names), expect(is_ordered, bool)
    ),
    "zoned": _build_tz_aware_times,
    "periods": lambda ordinals, frequency: _pandas().arrays.PeriodArray(
        _as_column(ordinals), _pandas().PeriodDtype(_as_frequency(frequency))
    ),
    "intervals": lambda left, right, closed: _pandas().arrays.IntervalArray.from_arrays(
        _as_index(left, is_stored=True), _as_index(right, is_stored=True), closed
    ),
    "strings": _build_strings,
    "stored_strings": _build_stored_strings,
    "nullable": _build_nullable,
    "annotated": _restore_attrs_and_flags,
    "levels": _build_multi_index,
    "index_array": lambda index: (
        expect(index, _pandas().DatetimeIndex, _pandas().TimedeltaIndex).array
    ),
    "timestamp": _build_timestamp,
    "duration": lambda span: _pandas().Timedelta(expect(span, _numpy().timedelta64)),
    "interval": lambda left, right, closed: _pandas().Interval(left, right, closed),
    "dateutil_utc": lambda: import_module("dateutil.tz").tzutc(),
    "dateutil_offset": lambda name, offset: import_module("dateutil.tz").tzoffset(
        expect(name, str, type(None)), expect(offset, datetime.timedelta)
    ),
    "pytz": _build_pytz,
    **ARROW_KINDS,
}
