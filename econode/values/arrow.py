"""Encodes and decodes pyarrow's arrays and tables as trees (`tree.py`), for a closed list of types.

Arrow's own format is not used: it can name extension types, and its bytes depend on chunks, slices
and the memory under nulls. Here chunks are joined, the values under nulls are set to zero, and
floats are ordinary arrays, which are compared within the tolerance.

The trees are part of a safe format for the results of functions that ran on untrusted machines. A
checker runs the function again and compares both encodings, with a tolerance for floats. So equal
tables must give equal bytes.
"""

from collections.abc import Callable
from importlib import import_module
from typing import Any

from econode.values.tree import ToTree, Tree, expect, make_unsendable

_TEXT_OFFSET_DTYPES = {
    "string": "<i4",
    "binary": "<i4",
    "large_string": "<i8",
    "large_binary": "<i8",
}
_LIST_OFFSET_DTYPES = {"ListType": "<i4", "MapType": "<i4", "LargeListType": "<i8"}
"""The numpy types of the offsets in lists and maps."""
_FLOATS = {"halffloat": "<f2", "float": "<f4", "double": "<f8"}
_ALIASES = frozenset(
    {*_TEXT_OFFSET_DTYPES, *_FLOATS, "null", "bool", "date32[day]", "date64[ms]"}
    | {f"{sign}int{bits}" for sign in ("", "u") for bits in (8, 16, 32, 64)}
)
_FACTORIES = {
    "TimestampType": ("timestamp", "unit", "tz"),
    "DurationType": ("duration", "unit"),
    "Time32Type": ("time32", "unit"),
    "Time64Type": ("time64", "unit"),
    "Decimal128Type": ("decimal128", "precision", "scale"),
    "Decimal256Type": ("decimal256", "precision", "scale"),
    "FixedSizeBinaryType": ("binary", "byte_width"),
    "ListType": ("list_", "value_field"),
    "LargeListType": ("large_list", "value_field"),
    "FixedSizeListType": ("list_", "value_field", "list_size"),
    "MapType": ("map_", "key_field", "item_field", "keys_sorted"),
    "DictionaryType": ("dictionary", "index_type", "value_type", "ordered"),
}
"""For each class of Arrow types: the name of the pyarrow function that makes such a type, and the
type's attributes that are that function's arguments."""
_SCALE_MAX = 76


def _arrow() -> Any:
    return import_module("pyarrow")


def _check_metadata(metadata: dict[bytes, bytes] | None) -> dict[bytes, bytes] | None:
    """Refuse metadata that would become an extension type once the table is saved and loaded."""
    for key in expect(metadata, dict, type(None)) or ():
        if expect(key, bytes).startswith((b"ARROW:extension", b"ARROW:schema")):
            raise make_unsendable("an Arrow extension type", "cast it to its storage type")
    return metadata


# --- writing -------------------------------------------------------------------------------------


def arrow_to_tree(value: Any, to_tree: ToTree) -> Tree:
    """Return the tree of a value from pyarrow, or None if the format does not support its class."""
    try:
        return _value_to_tree(value, to_tree)
    except MemoryError:
        raise
    except (_arrow().ArrowException, ImportError) as error:
        raise make_unsendable(f"this Arrow value ({error})") from None


def _value_to_tree(value: Any, to_tree: ToTree) -> Tree:
    arrow = _arrow()
    kind = type(value)
    if isinstance(value, arrow.DataType):
        return _type_to_tree(value, to_tree)
    if kind is arrow.Field:
        parts = value.name, value.type, value.nullable, _check_metadata(value.metadata)
        return ["arrow_field", *map(to_tree, parts)]
    if kind is arrow.Schema:
        return ["arrow_schema", *map(to_tree, (_check_metadata(value.metadata), *value))]
    if kind in (arrow.Table, arrow.RecordBatch) and (value.num_columns or not value.num_rows):
        return ["arrow_table", kind is arrow.Table, *map(to_tree, (value.schema, *value.columns))]
    if kind is arrow.ChunkedArray:
        joined = arrow.concat_arrays(value.chunks) if value.chunks else arrow.nulls(0, value.type)
        return ["arrow_chunks", to_tree(joined)]
    if isinstance(value, arrow.Scalar):
        return ["arrow_scalar", to_tree(arrow.repeat(value, 1))]
    if isinstance(value, arrow.Array):
        return _array_to_tree(value, to_tree)
    return None


def _type_to_tree(kind: Any, to_tree: ToTree) -> Tree:
    name = type(kind).__name__
    if name == "StructType":
        return ["arrow_struct", *map(to_tree, kind)]
    if name in _FACTORIES and abs(getattr(kind, "scale", 0)) <= _SCALE_MAX:
        _, *attributes = _FACTORIES[name]
        return ["arrow_type", name, *(to_tree(getattr(kind, attr)) for attr in attributes)]
    if str(kind) in _ALIASES:
        return ["arrow_type", str(kind)]
    raise make_unsendable(f"an Arrow array of {kind}", "cast it to another type")


def _array_to_tree(array: Any, to_tree: ToTree) -> Tree:
    kind = to_tree(array.type)
    array.validate(full=True)
    if isinstance(array, _arrow().DictionaryArray):
        return ["arrow_dictionary", kind, to_tree(array.indices), to_tree(array.dictionary)]
    array = array if len(array) else _arrow().nulls(0, array.type)
    valid = array.is_valid().to_numpy(zero_copy_only=False)
    buffers, children = _split(array, valid)
    parts = map(to_tree, ((_pack_bits(valid), *buffers), *children))
    return ["arrow_array", kind, len(array), *parts]


def _pack_bits(bits: Any) -> Any:
    return import_module("numpy").packbits(bits, bitorder="little")


def _split(array: Any, valid: Any) -> tuple[list[Any], list[Any]]:
    """Return an array's buffers, except the bitmap of its nulls, and its child arrays."""
    numpy = import_module("numpy")
    kind = array.type
    rows = len(array)

    def read_buffer(index: int, dtype: str, first: int, count: int) -> Any:
        buffer = array.buffers()[index] or b""
        return numpy.frombuffer(buffer, dtype, first + count)[first:]

    text_offset_dtype = _TEXT_OFFSET_DTYPES.get(str(kind))
    if offset_dtype := text_offset_dtype or _LIST_OFFSET_DTYPES.get(type(kind).__name__):
        offsets = read_buffer(1, offset_dtype, array.offset, rows + 1)
        sizes = numpy.diff(offsets)
        first = int(offsets[0])
        item_mask = valid.repeat(sizes)
        ends = numpy.append(0, (sizes * valid).cumsum()).astype(offset_dtype)
        if str(kind) in _TEXT_OFFSET_DTYPES:
            return [ends, read_buffer(2, "u1", first, len(item_mask))[item_mask]], []
        return [ends], [array.values.slice(first, len(item_mask)).filter(item_mask)]
    if isinstance(kind, _arrow().StructType):
        flat = enumerate(array.flatten())
        return [], [child if kind[index].nullable else array.field(index) for index, child in flat]
    if isinstance(kind, _arrow().FixedSizeListType):
        positions = numpy.arange(rows * kind.list_size) + array.offset * kind.list_size
        null_mask = ~valid.repeat(kind.list_size) & kind.value_field.nullable
        return [], [array.values.take(_arrow().array(positions, mask=null_mask))]
    if str(kind) == "null":
        return [], []
    if str(kind) == "bool":
        return [_pack_bits(array.fill_null(False).to_numpy(zero_copy_only=False))], []
    size = kind.bit_width // 8
    data = read_buffer(1, "u1", array.offset * size, rows * size) * valid.repeat(size)
    return [data.view(_FLOATS.get(str(kind), "u1"))], []


# --- reading -------------------------------------------------------------------------------------
# pyarrow ends the process for some wrong arguments, so all are checked before it sees them.


def _build_type(name: str, *parts: Any) -> Any:
    arrow = _arrow()
    if name in _ALIASES:
        return arrow.type_for_alias(name)
    factory, *attributes = _FACTORIES[name]
    # An attribute's last word gives its class: `value_field` is a field. The others are ints.
    kinds = {"field": arrow.Field, "type": arrow.DataType, "unit": str, "tz": str | None}
    for attribute, part in zip(attributes, parts, strict=True):
        if not isinstance(part, kinds.get(attribute.rpartition("_")[2], int)):
            raise TypeError(f"an Arrow type's {attribute} is a {type(part).__name__}")
        low, high = (-_SCALE_MAX, _SCALE_MAX) if attribute == "scale" else (0, 1 << 27)
        if isinstance(part, int) and not low <= part <= high:
            raise ValueError(f"an Arrow type's {attribute} is not between {low} and {high}")
    return getattr(arrow, factory)(*parts)


def _as_fields(fields: tuple[Any, ...]) -> list[Any]:
    return [expect(field, _arrow().Field) for field in fields]


def _check_types(arrays: tuple[Any, ...], kind: type, types: list[Any]) -> None:
    if [expect(array, kind).type for array in arrays] != types:
        raise ValueError("the parts of an Arrow value have other types than it states")


def _validate(value: Any) -> Any:
    value.validate(full=True)
    return value


def _build_array(kind: Any, rows: int, parts: tuple[Any, ...], *children: Any) -> Any:
    arrow = _arrow()
    numpy = import_module("numpy")
    if isinstance(expect(kind, arrow.DataType), arrow.DictionaryType):
        raise TypeError("an Arrow array lacks its dictionary")
    if any(expect(part, numpy.ndarray).dtype.kind not in "iuf" for part in expect(parts, tuple)):
        raise TypeError("an Arrow buffer holds no numbers")
    buffers = [arrow.py_buffer(part.tobytes()) for part in parts]
    if not 0 <= expect(rows, int) <= 8 * len(buffers[0]) or len(buffers) != kind.num_buffers:
        raise ValueError("an Arrow array's buffers do not fit its length and type")
    _check_types(
        children, arrow.Array, [kind.field(index).type for index in range(kind.num_fields)]
    )
    if str(kind) == "null":
        return arrow.nulls(rows)
    if isinstance(kind, arrow.MapType):
        (pairs,) = children
        if pairs.null_count or pairs.field(0).null_count:
            raise ValueError("an Arrow map has a null as a key")
    if isinstance(kind, arrow.StructType) and any(len(child) != rows for child in children):
        raise ValueError("the fields of an Arrow array differ in length")
    return _validate(arrow.Array.from_buffers(kind, rows, buffers, children=list(children)))


def _build_dictionary(kind: Any, *parts: Any) -> Any:
    arrow = _arrow()
    expect(kind, arrow.DictionaryType)
    _check_types(parts, arrow.Array, [kind.index_type, kind.value_type])
    return _validate(arrow.DictionaryArray.from_arrays(*parts, ordered=kind.ordered))


def _build_table(is_table: bool, schema: Any, *columns: Any) -> Any:
    arrow = _arrow()
    table_class, column_class = (
        (arrow.Table, arrow.ChunkedArray) if is_table else (arrow.RecordBatch, arrow.Array)
    )
    _check_types(columns, column_class, expect(schema, arrow.Schema).types)
    return _validate(table_class.from_arrays(list(columns), schema=schema))


def _build_field(name: Any, kind: Any, is_nullable: Any, metadata: Any) -> Any:
    return _arrow().field(
        expect(name, str), expect(kind, _arrow().DataType), is_nullable, _check_metadata(metadata)
    )


def _build_chunks(array: Any) -> Any:
    return _arrow().chunked_array([expect(array, _arrow().Array)])


def _build_scalar(array: Any) -> Any:
    return expect(array, _arrow().Array)[0]


def _build_column(chunks: Any) -> Any:
    return import_module("pandas").arrays.ArrowExtensionArray(expect(chunks, _arrow().ChunkedArray))


ARROW_KINDS: dict[str, Callable[..., Any]] = {
    "arrow_type": _build_type,
    "arrow_struct": lambda *fields: _arrow().struct(_as_fields(fields)),
    "arrow_field": _build_field,
    "arrow_schema": lambda metadata, *fields: _arrow().schema(
        _as_fields(fields), _check_metadata(metadata)
    ),
    "arrow_array": _build_array,
    "arrow_dictionary": _build_dictionary,
    "arrow_chunks": _build_chunks,
    "arrow_scalar": _build_scalar,
    "arrow_table": _build_table,
    "arrow_column": _build_column,
}
