"""The last line of a capability's specification, which holds the JSON Schemas of its types.

A capability's id covers its specification. So the schemas need no seller's word, and only sellers
with the same types check each other.
"""

import json
from typing import Any, NamedTuple

PREFIX = "types: "


class Specified(NamedTuple):
    """A specification in its parts. A schema is None where text or bytes travel as they are."""

    text: str
    input: dict[str, Any] | None = None
    result: dict[str, Any] | None = None


def join_specification(parts: Specified) -> str:
    named = {"input": parts.input, "result": parts.result}
    schemas = {side: schema for side, schema in named.items() if schema is not None}
    if not schemas:
        return parts.text
    return f"{parts.text}\n{PREFIX}{json.dumps(schemas, sort_keys=True, separators=(',', ':'))}"


def split_specification(specification: str) -> Specified:
    """Take a seller's specification apart. One without a well-formed last line is all text."""
    text, found, line = specification.rpartition(f"\n{PREFIX}")
    try:
        schemas = json.loads(line, parse_constant=int) if found else None
    except (ValueError, RecursionError):
        schemas = None
    if not isinstance(schemas, dict) or not all(isinstance(x, dict) for x in schemas.values()):
        return Specified(specification)
    return Specified(text, schemas.get("input"), schemas.get("result"))
