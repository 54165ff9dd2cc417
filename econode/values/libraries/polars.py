"""Encodes and safely rebuilds polars' frames, series and types.

They may be part of a function's result from an untrusted machine. Columns are encoded as packed
numbers or as lists of Python values, so that neither numpy nor pyarrow is needed, and no parser of
a file format sees untrusted bytes. Object columns, extension types and lazy frames can hold code,
and are refused.
"""

import array
from importlib import import_module
from itertools import accumulate
from typing import Any

from econode.values.libraries.kind import LibraryKind, expect_integer, qualify_names, require
from econode.values.tree import Numbers, expect

_PACKED = {
    "Int8": ("b", "|i1"),
    "Int16": ("h", "<i2"),
    "Int32": ("i", "<i4"),
    "Int64": ("q", "<i8"),
    "UInt8": ("B", "|u1"),
    "UInt16": ("H", "<u2"),
    "UInt32": ("I", "<u4"),
    "UInt64": ("Q", "<u8"),
    "Float32": ("f", "<f4"),
    "Float64": ("d", "<f8"),
}
"""The polars types that are encoded as packed numbers, each with its type codes in the module
`array` and in numpy."""
_LISTED = {"Binary": bytes, "Boolean": bool, "Int128": int, "UInt128": int, "String": str}
"""The polars types that are encoded as lists, each with the Python class of its items."""
_STORED_AS = {
    **dict.fromkeys(("Datetime", "Duration", "Time"), "Int64"),
    **dict.fromkeys(("Categorical", "Decimal", "Enum"), "String"),
    "Date": "Int32",
    "Float16": "Float32",
    "Null": "Boolean",
}
"""For types that are cast before encoding: the type in which they are sent."""


def _polars() -> Any:
    return import_module("polars")


def _split_type(dtype: Any) -> tuple[Any, ...]:
    match type(dtype).__name__:
        case "Datetime":
            return dtype.time_unit, dtype.time_zone
        case "Duration":
            return (dtype.time_unit,)
        case "Decimal":
            return dtype.precision, dtype.scale
        case "Enum":
            return (dtype.categories.to_list(),)
        case "List":
            return (_instantiate(dtype.inner),)
        case "Array":
            return _instantiate(dtype.inner), dtype.size
        case "Struct":
            return ({field.name: _instantiate(field.dtype) for field in dtype.fields},)
    require(dtype == type(dtype)(), f"a type without options, got {dtype}")
    return ()


def _instantiate(dtype: Any) -> Any:
    """Return a dtype's instance, since polars also accepts a class such as `Int64`."""
    return dtype() if isinstance(dtype, type) else dtype


def _build_type(cls: type, *parts: Any) -> Any:
    base = _polars().DataType
    match cls.__name__, parts:
        case "Datetime" | "Duration", (str(), *zone):
            require(all(isinstance(name, str | None) for name in zone), "the name of a time zone")
        case "Decimal", (precision, scale):
            expect_integer(scale, 0, expect_integer(precision, 1, 38))
        case "Enum", (list(categories),):
            require(all(type(name) is str for name in categories), "text as categories")
        case "List", (inner,):
            expect(inner, base)
        case "Array", (inner, size):
            expect(inner, base)
            expect_integer(size, 1, 1 << 31)
        case "Struct", (dict(fields),):
            require(fields, "at least one field")
            require(
                all(type(name) is str and isinstance(fields[name], base) for name in fields),
                "fields",
            )
        case _:
            require(not parts, f"the options of {cls.__name__}")
    return cls(*parts)


def _split_series(series: Any) -> tuple[Any, ...]:
    """Return a series' name, its type, a mask with one byte for each row (0 for a null), and its
    content."""
    return series.name, series.dtype, bytes(series.is_not_null().to_list()), *_split_content(series)


def _split_content(series: Any) -> tuple[Any, ...]:
    polars = _polars()
    name = type(series.dtype).__name__
    if name == "Struct":
        return tuple(series.struct.unnest().get_columns())
    if name in ("List", "Array"):
        empty = polars.Series(dtype=series.dtype.inner)
        null = empty.clear(series.dtype.size) if name == "Array" else empty
        rows = [null if row is None else row for row in series]
        return [len(row) for row in rows], polars.concat([empty, *rows])
    stored = _STORED_AS.get(name, name)
    require(stored in _PACKED or stored in _LISTED, f"a listed type, got {series.dtype}")
    series = series.cast(getattr(polars, stored))
    if stored in _LISTED:
        return (series.to_list(),)
    code, dtype = _PACKED[stored]
    return (Numbers(dtype, array.array(code, series.fill_null(0).to_list()).tobytes()),)


def _build_series(_: type, name: str, dtype: Any, validity_mask: bytes, *content: Any) -> Any:
    polars = _polars()
    try:
        series = _build_content(expect(dtype, polars.DataType), *content)
        require(len(series) == len(expect(validity_mask, bytes)), f"{len(validity_mask)} rows")
        if 0 in validity_mask:
            mask = polars.Series([bool(flag) for flag in validity_mask])
            series = polars.select(polars.when(mask).then(series)).to_series()
    # Polars' panic is not a subclass of Exception.
    except polars.exceptions.PanicException as error:
        raise ValueError(str(error)) from None
    require(series.dtype == dtype, f"a column of {dtype}, got {series.dtype}")
    return series.alias(expect(name, str))


def _build_content(dtype: Any, *content: Any) -> Any:
    polars = _polars()
    name = type(dtype).__name__
    if name == "Struct":
        return _build_frame(polars.DataFrame, *content).to_struct()
    if name in ("List", "Array"):
        return _build_lists(dtype, *content)
    (items,) = content
    stored = _STORED_AS.get(name, name)
    if stored in _LISTED:
        classes = set(map(type, expect(items, list)))
        require(classes <= {_LISTED[stored], type(None)}, f"items of {stored}")
    else:
        type_code, _ = _PACKED[stored]
        items = array.array(type_code, expect(items, Numbers).data).tolist()
    if name == "Null":
        return polars.Series([None] * len(items))
    return polars.Series(values=items, dtype=getattr(polars, stored)).cast(dtype)


def _build_lists(dtype: Any, sizes: list[int], items: Any) -> Any:
    """Rebuild a `List` or `Array` column. Even a null row of an `Array` holds all its items."""
    polars = _polars()
    require(expect(items, polars.Series).dtype == dtype.inner, f"items of {dtype.inner}")
    require(
        sum(expect_integer(size, 0) for size in expect(sizes, list)) == len(items), "all items used"
    )
    if isinstance(dtype, polars.Array):
        require(set(sizes) <= {dtype.size}, f"rows of {dtype.size} items")
    if not sizes:
        return polars.Series(dtype=dtype)
    starts = accumulate(sizes, initial=0)
    rows = [items.slice(start, size) for start, size in zip(starts, sizes, strict=False)]
    return polars.Series(values=rows, dtype=polars.List(dtype.inner)).cast(dtype)


def _split_frame(frame: Any) -> tuple[Any, ...]:
    require(frame.width or not frame.height, "columns for the rows")
    return tuple(frame.get_columns())


def _build_frame(cls: type, *columns: Any) -> Any:
    by_name = {expect(column, _polars().Series).name: column for column in columns}
    require(len(by_name) == len(columns), "distinct names of columns")
    require(len(set(map(len, columns))) <= 1, "columns of one length")
    return cls(by_name)


def _build_schema(cls: type, types: dict[str, Any]) -> Any:
    return cls(
        {expect(name, str): expect(types[name], _polars().DataType) for name in expect(types, dict)}
    )


_TYPES = " ".join([*_PACKED, *_LISTED, *_STORED_AS, "Array", "List", "Struct"])

KINDS = {
    "polars_type": LibraryKind(
        qualify_names({"polars": _TYPES}), _split_type, _build_type, is_mutable=False
    ),
    "polars_series": LibraryKind(qualify_names({"polars": "Series"}), _split_series, _build_series),
    "polars_frame": LibraryKind(qualify_names({"polars": "DataFrame"}), _split_frame, _build_frame),
    "polars_schema": LibraryKind(
        qualify_names({"polars": "Schema"}), lambda schema: (dict(schema),), _build_schema
    ),
}
