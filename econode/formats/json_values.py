"""Writes Python values as the bytes of a task's input or result, and reads them back.

Bytes travel as they are, and text as UTF-8. Any other value is JSON followed by `MARK`. Equal
values give equal bytes, since sellers of an exact capability are compared byte for byte.
"""

import dataclasses
import json
from collections import deque
from collections.abc import Mapping
from contextlib import suppress
from datetime import UTC, datetime
from decimal import MAX_PREC, Context, Decimal
from enum import Enum
from math import isfinite
from typing import Any

from econode.formats.model_dumps import dump_model

MARK = b" \t\n"
"""Tells the number 5 from the text "5", with no need to know the seller's types. It is white space,
so every reader of JSON skips it."""
_PLAIN = frozenset((str, int, bool, type(None)))
_EXACT = Context(prec=MAX_PREC)
_ENCODER = json.JSONEncoder(
    ensure_ascii=False, check_circular=False, sort_keys=True, separators=(",", ":")
)


def encode_value(value: object) -> bytes:
    """A value as marked JSON. Raises TypeError if JSON cannot hold it."""
    return encode_json(value) + MARK


def encode_json(value: object) -> bytes:
    """A value as JSON, without the mark. Raises TypeError if JSON cannot hold it."""
    try:
        return _ENCODER.encode(_simplify(value)).encode()
    except RecursionError:
        raise TypeError("the value contains itself, or is nested too deeply") from None
    except ValueError as error:
        raise TypeError(f"JSON cannot hold the value: {error}") from None


def _simplify(value: Any) -> Any:
    """The one tree of JSON's types that stands for all values that equal `value`."""
    if type(value) in _PLAIN:
        return value
    match value:
        case Enum():
            return _simplify(value.value)
        case float() if not isfinite(value):
            raise ValueError(f"it contains {value}; use None or a text instead")
        case float():
            return int(value) if value.is_integer() else value
        case str() | int():
            return value
        case list() | tuple() | deque():
            return [_simplify(item) for item in value]
        case Mapping():
            return _simplify_mapping(value)
        case set() | frozenset():
            return sorted(map(_simplify, value), key=_ENCODER.encode)
        case bytes() | bytearray() | memoryview():
            raise ValueError("it contains bytes; use base64 text, or pass the bytes alone")
    return _simplify_object(value)


def _simplify_mapping(value: Mapping[Any, Any]) -> dict[str, Any]:
    simple = {_simplify_key(key): _simplify(item) for key, item in value.items()}
    if len(simple) < len(value):
        raise ValueError("two of its keys have the same text")
    return simple


def _simplify_key(key: object) -> str:
    simple = _simplify(key)
    if not isinstance(simple, str | int | float):
        raise ValueError(f"expected texts or numbers as keys, got {type(key).__name__}")
    return simple if isinstance(simple, str) else _ENCODER.encode(simple)


def _simplify_object(value: Any) -> Any:
    kind = type(value)
    if hasattr(kind, "model_dump"):
        return _simplify(dump_model(value))
    if hasattr(kind, "get_secret_value"):
        raise ValueError("it contains a secret; to send that, use its `get_secret_value()`")
    if dataclasses.is_dataclass(kind):
        fields = dataclasses.fields(value)
        return {field.name: _simplify(getattr(value, field.name)) for field in fields}
    if hasattr(kind, "tolist"):  # NumPy's arrays and numbers
        return _simplify(value.tolist())
    if isinstance(value, Decimal):
        return str(value.normalize(_EXACT)) if value else "0"
    if isinstance(value, datetime) and value.utcoffset():
        value = value.astimezone(UTC)
    if not hasattr(kind, "__next__"):  # pydantic would use an iterator up
        from pydantic_core import to_jsonable_python  # slow to import, and seldom needed

        with suppress(ValueError):
            return _simplify(to_jsonable_python(value))
    raise ValueError(f"expected JSON's types, dataclasses or pydantic models, got {kind.__name__}")


def is_value(data: bytes) -> bool:
    """Whether the bytes end as `encode_value` ends them."""
    return data.endswith(MARK)


def decode_value(data: bytes) -> Any:
    """The value that the bytes hold: that of marked JSON, else their text, else the bytes."""
    if is_value(data):
        with suppress(ValueError, RecursionError):  # then it is a text that ends like the mark
            return json.loads(data.decode())
    try:
        return data.decode()
    except UnicodeDecodeError:
        return bytes(data)
