"""Values as actors keep and exchange them: JSON, and checks that nothing was lost on the way."""

import dataclasses
import datetime
import json
import reprlib
from collections import Counter
from collections.abc import Iterable, Iterator
from typing import Any

import msgspec

_SCALARS = frozenset({str, int, float, bool, type(None)})


def encode(value: Any) -> bytes:
    """JSON, also of dataclasses, sets, dates and bytes. Raises TypeError or ValueError for a value
    that JSON cannot hold."""
    data = msgspec.json.encode(value)
    if b"null" in data:  # which msgspec also writes for NaN and infinity
        try:
            json.dumps(msgspec.to_builtins(value, str_keys=True), allow_nan=False)
        except ValueError:
            raise ValueError("JSON has no NaN and no infinity") from None
    return data


def find_dropped(given: Any, typed: Any, *, counting: bool = False) -> str | None:
    """The path of a part of the JSON value `given` that its conversion `typed` lacks, such as
    `[].paid`. With `counting`, an item that a list has lost is one, too."""
    if not isinstance(given, dict | list):
        return None
    had = Counter(_list_paths(given, ""))
    has = Counter(_list_paths(msgspec.json.decode(msgspec.json.encode(typed)), ""))
    return next((path for path in had if has[path] < (had[path] if counting else 1)), None)


def _list_paths(value: Any, path: str) -> Iterator[str]:
    yield path
    if isinstance(value, dict):
        for key, each in value.items():
            yield from _list_paths(each, f"{path}.{key}")
    elif isinstance(value, list):
        for each in value:
            yield from _list_paths(each, f"{path}[]")


def find_change(stored: Any, loaded: Any) -> str | None:
    """Where and how `loaded` differs from `stored`, in value or type; None if it does not. An int
    may come back as the equal float."""
    kind = type(stored)
    if kind is not type(loaded):
        return None if kind is int and stored == loaded else _describe(stored, loaded)
    if kind in _SCALARS:
        return None if stored == loaded else _describe(stored, loaded)
    if isinstance(stored, dict):
        if stored.keys() != loaded.keys():
            return _describe(stored, loaded)
        if _are_scalars(stored.values()) and stored == loaded:
            return None
        return _find_first((key, each, loaded[key]) for key, each in stored.items())
    if isinstance(stored, list | tuple) and len(stored) == len(loaded):
        if _are_scalars(stored) and stored == loaded:
            return None
        return _find_first(zip(range(len(stored)), stored, loaded, strict=True))
    if (fields := _read_fields(stored)) is not None:
        found = _read_fields(loaded) or {}
        if lost := fields.keys() - found.keys():
            return f".{min(lost)} is no field of {kind.__name__}, so it would not be kept"
        changes = ((name, find_change(each, found[name])) for name, each in fields.items())
        return next((f".{name}{change}" for name, change in changes if change), None)
    if isinstance(stored, datetime.datetime | datetime.time) and stored.tzinfo != loaded.tzinfo:
        return f" would lose its time zone {stored.tzinfo}, and keep only the offset"
    return None if stored == loaded else _describe(stored, loaded)


def _are_scalars(values: Iterable[Any]) -> bool:
    return _SCALARS.issuperset(map(type, values))


def _find_first(items: Iterable[tuple[Any, Any, Any]]) -> str | None:
    for key, stored, loaded in items:
        if change := find_change(stored, loaded):
            return f"[{key!r}]{change}"
    return None


def _read_fields(value: Any) -> dict[str, Any] | None:
    """The attributes of a dataclass or a msgspec struct; None for other values."""
    if isinstance(value, msgspec.Struct):
        return msgspec.structs.asdict(value)
    if not dataclasses.is_dataclass(value):
        return None
    declared = {each.name: getattr(value, each.name, None) for each in dataclasses.fields(value)}
    others = getattr(value, "__dict__", {})
    return declared | {name: each for name, each in others.items() if not name.startswith("_")}


def _describe(stored: Any, loaded: Any) -> str:
    was, became = (f"{type(each).__name__} {reprlib.repr(each)}" for each in (stored, loaded))
    return f" is the {was}, and would come back as the {became}"
