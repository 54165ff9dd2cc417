"""Reads sellers' results and schemas as JSON values, if MCP and A2A can carry those.

Anything else is left as the seller's text. An SDK that fails to write a value would lose a paid
result, or the whole list of capabilities.
"""

from math import isfinite
from typing import Any

from econode.formats.json_values import decode_value, is_value
from econode.formats.schema_line import Specified, split_specification

DEPTH_MAX = 28
"""Protobuf reads 100 nested messages, and an object takes three."""
_EXACT_IN_DOUBLE = 2**53
_FINITE_IN_DOUBLE = 2**1023


def read_value(result: bytes) -> Any:
    """Return the value of a result that is marked JSON. Raises ValueError for any other result,
    and for a value that a client would get changed or not at all."""
    value = decode_value(result) if is_value(result) else result
    # `decode_value` returns a text that only ends like the mark as it is.
    is_text = isinstance(value, str) and value.encode(errors="replace") == result
    if is_text or not _fits(value, _EXACT_IN_DOUBLE):
        raise ValueError("the result is no JSON value that every client can read")
    return value


def read_specification(specification: str) -> Specified:
    """Split a specification into its description and schemas. A schema's bounds may be rounded."""
    parts = split_specification(specification)
    if _fits(parts.input, _FINITE_IN_DOUBLE) and _fits(parts.result, _FINITE_IN_DOUBLE):
        return parts
    return Specified(specification)


def _fits(value: object, largest: int, depth: int = DEPTH_MAX) -> bool:
    match value:
        case str():
            return value.isascii() or value.encode(errors="replace").decode() == value
        case int():
            return abs(value) <= largest
        case float():
            return isfinite(value)
        case list():
            return depth > 0 and all(_fits(item, largest, depth - 1) for item in value)
        case dict():
            return _fits([*value, *value.values()], largest, depth)
    return value is None
