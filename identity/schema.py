"""Converts between deterministic CBOR and frozen, typed structs, and defines common field types.

Every message on the wire is a `msgspec.Struct`: frozen, with bounds beside each type. `decode`
accepts only what is in bounds; a strict struct (`forbid_unknown_fields`) also refuses unknown
fields, as signed statements must (docs/spec/protocol.md).
"""

from collections.abc import Mapping
from functools import cache
from typing import Annotated, Any, Final

import msgspec
from msgspec import inspect
from msgspec.structs import astuple

from identity import cbor
from identity.errors import InvalidSchema

EXPLAINED_ITEMS_MAX = 100
"""Data that fails its schema is also checked for determinism, up to this many CBOR items."""
U63_MAX = (1 << 63) - 1

U63 = Annotated[int, msgspec.Meta(ge=0, le=U63_MAX)]
Positive = Annotated[int, msgspec.Meta(ge=1, le=U63_MAX)]
Amount = U63
"""Credits: an integer, never a float."""
TimeMs = U63
"""Milliseconds since 1970-01-01 UTC."""
KEY: Final = "key"
"""An annotation that marks a field as an account's key. Without it, a key could not be told from a
digest: both are 32 bytes.
"""
Key = Annotated[bytes, msgspec.Meta(min_length=32, max_length=32), KEY]
Digest = Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]
Salt = Annotated[bytes, msgspec.Meta(min_length=32, max_length=32)]
CommitteeId = Annotated[bytes, msgspec.Meta(min_length=16, max_length=16)]
Name = Annotated[str, msgspec.Meta(min_length=1, max_length=64)]
Text = Annotated[str, msgspec.Meta(max_length=512)]


_SCALARS = frozenset((bytes, str, int, bool, type(None)))
_SCALAR_TYPES = (
    inspect.IntType,
    inspect.BytesType,
    inspect.StrType,
    inspect.BoolType,
    inspect.NoneType,
    inspect.LiteralType,
)


def encode(value: msgspec.Struct) -> bytes:
    """The deterministic CBOR of a struct."""
    return cbor.encode_ordered(_to_plain(value))


class _Shape(msgspec.Struct, frozen=True):
    """The cached layout of a struct class, with which `_to_plain` quickly converts its instances to
    dicts or lists.
    """

    frame: dict[str, Any]
    """A template of the resulting dict: its keys in encoding order, and the value of the tag."""
    nested: tuple[str, ...]
    """Fields that may hold structs."""
    is_array: bool
    optional: tuple[str, ...]
    """Fields that are left out while they are UNSET."""


def _to_plain(value: msgspec.Struct) -> Any:
    """Convert a struct to maps with ordered keys, arrays and scalars."""
    shape = _find_shape(type(value))
    if shape is None:
        return cbor.put_in_order(msgspec.to_builtins(value, builtin_types=(bytes,)))
    if shape.is_array and not shape.nested and len(shape.frame) == len(value.__struct_fields__):
        return astuple(value)
    content = shape.frame.copy()
    content.update(zip(value.__struct_encode_fields__, astuple(value), strict=True))
    for name in shape.optional:
        if content[name] is msgspec.UNSET:
            del content[name]
    for name in shape.nested:
        if name in content:
            content[name] = _field_to_plain(content[name])
    return list(content.values()) if shape.is_array else content


def _field_to_plain(value: Any) -> Any:
    kind = type(value)
    if kind in _SCALARS:
        return value
    if kind is not tuple:
        return _to_plain(value)
    return [item if type(item) in _SCALARS else _field_to_plain(item) for item in value]


@cache
def _find_shape(kind: type[msgspec.Struct]) -> _Shape | None:
    """The fast layout of a struct class; None if it omits defaults, or holds other values than
    structs, tuples and scalars.
    """
    config = kind.__struct_config__
    info = inspect.type_info(kind)
    assert isinstance(info, inspect.StructType)
    always = list_always(info)
    optional = tuple(field.encode_name for field in info.fields if field not in always)
    if config.omit_defaults or (optional and config.array_like):
        return None
    if not all(_holds_only(field.type, with_structs=True) for field in info.fields):
        return None
    content: dict[str, Any] = {}
    if config.tag_field is not None:
        content[config.tag_field] = config.tag
    content |= dict.fromkeys(kind.__struct_encode_fields__)
    if not config.array_like:
        content = {key: content[key] for key in cbor.order_keys(content)}
    nested = (
        field.encode_name
        for field in info.fields
        if not _holds_only(field.type, with_structs=False)
    )
    return _Shape(content, tuple(nested), config.array_like, optional)


def _holds_only(kind: inspect.Type, with_structs: bool) -> bool:
    """Whether a type holds only scalars and tuples of them, and structs if `with_structs`."""
    match kind:
        case inspect.Metadata(type=inner) | inspect.VarTupleType(item_type=inner):
            return _holds_only(inner, with_structs)
        case inspect.UnionType(types=inner) | inspect.TupleType(item_types=inner):
            return all(_holds_only(member, with_structs) for member in inner)
        case inspect.StructType():
            return with_structs
    return isinstance(kind, _SCALAR_TYPES)


def list_always(info: inspect.StructType) -> list[inspect.Field]:
    """The fields of a struct that are always encoded. The others default to UNSET, and are left out
    unless they are set.
    """
    unset = (msgspec.NODEFAULT, msgspec.NODEFAULT)
    return [
        field
        for field in info.fields
        if field.required or (field.default, field.default_factory) != unset
    ]


def decode[T](data: bytes, kind: type[T], *, size_max: int) -> T:
    """Decode `data` as a `kind`. Raises InvalidCbor or InvalidSchema.

    Whether the encoding is deterministic is checked last, because that check encodes the value
    again and is slow. If the data does not fit `kind` and is not deterministic either, the error is
    InvalidCbor; but for long data that does not fit, the check is skipped, and the error is
    InvalidSchema.
    """
    value = cbor.load(data, size_max)
    try:
        decoded = convert(value, kind)
    except InvalidSchema:
        if not cbor.has_more_items(data, EXPLAINED_ITEMS_MAX):
            cbor.check_spelling(value, data)
        raise
    cbor.check_spelling(value, data)
    return decoded


def convert[T](value: Any, kind: type[T]) -> T:
    """Convert decoded CBOR to a `kind`. Raises InvalidSchema, naming the field."""
    try:
        return msgspec.convert(value, kind, builtin_types=(bytes,))
    except (msgspec.ValidationError, ValueError) as error:
        raise InvalidSchema(str(error)) from None


def convert_tagged[T](value: object, kinds: Mapping[Any, type[T]], description: str) -> T:
    """Convert decoded CBOR to the class in `kinds` that its `type` names. Raises InvalidSchema."""
    tag = value.get("type") if isinstance(value, dict) else None
    if not isinstance(tag, str) or tag not in kinds:
        raise InvalidSchema(f"{description} of no known type")
    return convert(value, kinds[tag])
