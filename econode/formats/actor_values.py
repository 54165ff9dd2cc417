"""Encodes actors' state and arguments as JSON, and detects data that the conversion would lose.

An actor is a named object whose state is replicated on several nodes. Its state and the arguments
of its methods travel as JSON.
"""

import dataclasses
import datetime
import json
import reprlib
from collections.abc import Iterable
from typing import Any

import msgspec

_SCALARS = frozenset({str, int, float, bool, type(None)})


def encode(value: Any) -> bytes:
    """Encode a value as JSON, including dataclasses, sets, dates and bytes.

    Raises TypeError or ValueError for a value that JSON cannot represent.
    """
    data = msgspec.json.encode(value)
    if b"null" in data:  # msgspec also writes null for NaN and infinity
        try:
            json.dumps(msgspec.to_builtins(value, str_keys=True), allow_nan=False)
        except ValueError:
            raise ValueError("JSON cannot represent NaN or infinity") from None
    return data


def find_dropped_field(original: Any, typed: Any, *, counting: bool = False) -> str | None:
    """Find a field that was lost when a JSON value (`original`) was converted to a typed Python
    object (`typed`).

    Returns the field's path, such as `[].paid`, or None. With `counting=True`, items that a set has
    dropped as duplicates also count as lost.
    """
    if typed is original or not isinstance(original, dict | list):
        return None
    if isinstance(typed, msgspec.Struct):
        typed = _unpack_struct(typed)
    elif dataclasses.is_dataclass(typed):
        typed = {
            field.name: getattr(typed, field.name, None) for field in dataclasses.fields(typed)
        }
    elif not isinstance(typed, dict | list | tuple | set | frozenset):
        typed = msgspec.to_builtins(typed)
    if isinstance(original, list):
        return _find_dropped_item(original, typed, counting)
    if not isinstance(typed, dict):
        typed = {}
    elif len(typed) == len(original) and any(type(key) is not str for key in typed):
        typed = dict(zip(original, typed.values(), strict=True))  # converted keys keep their order
    for key, value in original.items():
        if key not in typed:
            return f".{key}"
        if path := find_dropped_field(value, typed[key], counting=counting):
            return f".{key}{path}"
    return None


def _find_dropped_item(original: list[Any], typed: Any, counts_duplicates: bool) -> str | None:
    items = list(typed) if isinstance(typed, list | tuple | set | frozenset) else []
    is_set = isinstance(typed, set | frozenset)
    if len(items) < len(original) and (counts_duplicates or not is_set):
        return "[]"
    for index, value in enumerate(original):
        path = None
        # A set has no order, so any of its items may be the converted one.
        for item in items if is_set else [items[index]]:
            if (path := find_dropped_field(value, item, counting=counts_duplicates)) is None:
                break
        if path:
            return f"[]{path}"
    return None


def _unpack_struct(value: msgspec.Struct) -> dict[str, Any] | list[Any]:
    """Return a msgspec struct's tag and fields under their JSON names, including defaults."""
    config = value.__struct_config__
    fields: dict[str, Any] = {config.tag_field: config.tag} if config.tag_field else {}
    fields.update(zip(value.__struct_encode_fields__, msgspec.structs.astuple(value), strict=True))
    return list(fields.values()) if config.array_like else fields


def describe_roundtrip_change(stored: Any, loaded: Any) -> str | None:
    """Describe the first difference in value or type between an object (`stored`) and its copy read
    back from JSON (`loaded`). Returns None if there is none.

    An int that was loaded as an equal float is not a difference.
    """
    kind = type(stored)
    if kind is not type(loaded):
        if kind is int and stored == loaded:
            return None
        return _describe_mismatch(stored, loaded)
    if kind in _SCALARS:
        return None if stored == loaded else _describe_mismatch(stored, loaded)
    if isinstance(stored, dict):
        if stored.keys() != loaded.keys():
            return _describe_mismatch(stored, loaded)
        if _are_scalars(stored.values()) and stored == loaded:
            return None
        return _find_first_change((key, value, loaded[key]) for key, value in stored.items())
    if isinstance(stored, list | tuple) and len(stored) == len(loaded):
        if _are_scalars(stored) and stored == loaded:
            return None
        return _find_first_change(zip(range(len(stored)), stored, loaded, strict=True))
    if (fields := _read_fields(stored)) is not None:
        loaded_fields = _read_fields(loaded) or {}
        if lost := fields.keys() - loaded_fields.keys():
            return f".{min(lost)} is not a field of {kind.__name__}, so it would not be stored"
        changes = (
            (name, describe_roundtrip_change(value, loaded_fields[name]))
            for name, value in fields.items()
        )
        return next((f".{name}{change}" for name, change in changes if change), None)
    if isinstance(stored, datetime.datetime | datetime.time) and stored.tzinfo != loaded.tzinfo:
        return f" would lose its time zone {stored.tzinfo}, and keep only the offset"
    return None if stored == loaded else _describe_mismatch(stored, loaded)


def _are_scalars(values: Iterable[Any]) -> bool:
    return _SCALARS.issuperset(map(type, values))


def _find_first_change(items: Iterable[tuple[Any, Any, Any]]) -> str | None:
    for key, stored, loaded in items:
        if change := describe_roundtrip_change(stored, loaded):
            return f"[{key!r}]{change}"
    return None


def _read_fields(value: Any) -> dict[str, Any] | None:
    """Return the attributes of a dataclass or a msgspec struct, or None for any other value."""
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.asdict(value)
    if not dataclasses.is_dataclass(value):
        return None
    declared = {field.name: getattr(value, field.name, None) for field in dataclasses.fields(value)}
    others = getattr(value, "__dict__", {})
    return declared | {
        name: attribute for name, attribute in others.items() if not name.startswith("_")
    }


def _describe_mismatch(stored: Any, loaded: Any) -> str:
    was, became = (f"{type(value).__name__} {reprlib.repr(value)}" for value in (stored, loaded))
    return f" is the {was}, and would come back as the {became}"
