"""Converts between a sold MCP tool and its capability: specification, arguments and result.

Sellers under one capability id are compared byte for byte. So a result depends only on the tool's
answer and on the schemas in the specification, and a change of its form needs another
specification.
"""

import base64
import hashlib
import json
from collections.abc import Iterator
from contextlib import suppress
from typing import Any

from mcp_types import AudioContent, CallToolResult, ContentBlock, ImageContent, TextContent, Tool
from pydantic_core import from_json

from econode.agents.serving import RunFailed
from econode.formats.json_values import decode_value, encode_json, encode_value
from econode.formats.schema_line import Specified, join_specification
from econode.plain_text import decode, to_utf8

_SPECIFICATION_CHARS = 16_384
"""The longest specification that a node accepts."""
_PART_FIELDS: dict[str, Any] = {
    **dict.fromkeys(("type", "text", "data", "mime_type"), True),
    **dict.fromkeys(("uri", "name", "title", "description", "size"), True),
    "resource": {"uri", "mime_type", "text", "blob"},
    "annotations": {"audience", "priority", "last_modified"},
}
"""Listed, so that a seller whose SDK knows more fields gives the same bytes."""


def make_specification(tool: Tool) -> str:
    """Return the first line of the tool's description, and the line with its schemas.

    Every tool gets that line. Sellers of release 0.7.0 have none, and give other bytes for some
    answers; no schema rules those answers out before a call.
    """
    text = (tool.description or "").strip().partition("\n")[0]
    arguments = tool.input_schema
    if _find_text_parameter(tool) is not None:
        arguments = arguments | {"type": ["string", "object"]}
    result = _unwrap_schema(tool)
    whole = join_specification(
        Specified(text, arguments, tool.output_schema if result is None else result)
    )
    if len(whole) <= _SPECIFICATION_CHARS:
        return whole
    digest = hashlib.sha256(whole.encode()).hexdigest()
    brief = {"type": arguments.get("type"), "$comment": f"too long to publish; SHA-256 {digest}"}
    return join_specification(Specified(text[: _SPECIFICATION_CHARS // 2], brief))


def parse_arguments(tool: Tool, data: bytes) -> dict[str, Any]:
    """Convert a task's input to a tool's arguments. Raises RunFailed.

    The input is a JSON object. A tool with a single string parameter takes any input but a marked
    object as that parameter.
    """
    parameter = _find_text_parameter(tool)
    with suppress(ValueError, TypeError, RecursionError):
        if parameter is None:
            arguments = json.loads(decode(data))
        else:
            arguments = decode_value(to_utf8(data))
            if not isinstance(arguments, dict):
                arguments = {parameter: arguments}
        if isinstance(arguments, dict):
            # A request that the SDK cannot write ends the connection for all calls, and one that
            # the server cannot parse gets no response. The brackets stand for the request's frame.
            from_json(b"[[[[%b]]]]" % encode_json(arguments))
            return arguments
    names = ", ".join(tool.input_schema.get("properties") or ()) or "no keys"
    text = "" if parameter is None else "UTF-8 text, or "
    detail = f"the input must be {text}a JSON object with {names}"
    raise RunFailed("crashed", detail, rejection="invalid arguments")


def encode_result(tool: Tool, answer: CallToolResult) -> bytes:
    """Convert a tool's successful answer to a task's result. Raises RunFailed."""
    try:
        result = _choose_result(tool, answer)
        if isinstance(result, str):
            return result.encode()
        return result if isinstance(result, bytes) else encode_value(result)
    except (ValueError, TypeError) as error:
        raise RunFailed("crashed", f"the tool's answer is malformed: {error}") from None


def _choose_result(tool: Tool, answer: CallToolResult) -> object:
    """Return the answer's one text, picture, sound or value; or else all of its parts."""
    structured = answer.structured_content
    if structured is None and tool.output_schema is None:
        match answer.content:
            case []:
                return ""
            case [TextContent() as text]:
                return text.text
            case [ImageContent() | AudioContent() as medium]:
                return base64.b64decode(medium.data)
        return {"content": list(map(_dump_part, answer.content))}
    value = structured
    if _unwrap_schema(tool) is not None and structured.keys() == {"result"}:
        value = structured["result"]
    texts = [part.text for part in answer.content if isinstance(part, TextContent)]
    if len(texts) == len(answer.content) and (_repeat(texts, value) or _repeat(texts, structured)):
        return value
    return {"content": list(map(_dump_part, answer.content)), "structuredContent": value}


def _dump_part(part: ContentBlock) -> dict[str, Any]:
    return part.model_dump(mode="json", by_alias=True, exclude_none=True, include=_PART_FIELDS)


def _find_text_parameter(tool: Tool) -> str | None:
    """Return the name of the tool's only parameter, if that is a string."""
    match list((tool.input_schema.get("properties") or {}).items()):
        case [(str(name), {"type": "string"})]:
            return name
    return None


def _unwrap_schema(tool: Tool) -> dict[str, Any] | None:
    """Return the schema of X if the tool's output is `{"result": X}`, which is how SDKs send a
    value that is no object."""
    outer = tool.output_schema or {}
    match outer:
        case {"type": "object", "properties": {"result": dict(inner), **others}} if (
            not others and outer.get("required") == ["result"]
        ):
            text = json.dumps(outer)
            # Any other reference would point elsewhere without the wrapper.
            if text.count('"$ref"') == text.count('"$ref": "#/$defs/'):
                return inner | ({"$defs": outer["$defs"]} if "$defs" in outer else {})
    return None


def _repeat(texts: list[str], value: object) -> bool:
    """Whether the texts only repeat the value: as a whole, or one item of a list in each."""
    if not any(texts) or (len(texts) == 1 and _spells(texts[0], value)):
        return True
    items = list(_flatten(value))
    return len(items) == len(texts) and all(map(_spells, texts, items))


def _flatten(value: object) -> Iterator[object]:
    if isinstance(value, list):
        for item in value:
            yield from _flatten(item)
    elif value is not None:
        yield value


def _spells(text: str, value: object) -> bool:
    with suppress(ValueError):
        return text == value or _is_within(from_json(text), value)
    return False


def _is_within(written: object, value: object) -> bool:
    """Whether two values are equal but for keys that only `value` has: a server adds defaults to
    the structured content alone."""
    if isinstance(written, dict) and isinstance(value, dict):
        return all(key in value and _is_within(item, value[key]) for key, item in written.items())
    if isinstance(written, list) and isinstance(value, list):
        return len(written) == len(value) and all(map(_is_within, written, value))
    return written == value
