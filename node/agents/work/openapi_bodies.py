"""Reads from an OpenAPI document in which form a route takes the body of a POST."""

import re
from typing import Any, NamedTuple

BYTES, JSON, TEXT = "application/octet-stream", "application/json", "text/plain"
FORM, MULTIPART = "application/x-www-form-urlencoded", "multipart/form-data"
_MEDIA_TYPE = re.compile(r"[\w.+-]+/[\w.+-]+(; ?[\w-]+=[\w.-]+)*", re.ASCII)
_DEPTH_MAX = 4


class BodyFormat(NamedTuple):
    """How an input is sent. For a multipart form, `file_field` names the field that holds it."""

    content_type: str = BYTES
    file_field: str = ""


def find_body_format(document: Any, path: str) -> BodyFormat | None:
    """Return the format that the route at `path` declares; None if it declares no usable one.

    Plain bytes are chosen wherever the route may take them, since it may give other results for
    another type, and sellers of one capability must agree.
    """
    operation = _get(_find_path(_get(document, "paths"), path), "post")
    content = _get(_resolve(document, operation.get("requestBody")), "content")
    if content.keys() & {BYTES, "application/*", "*/*"}:
        return BodyFormat()
    for content_type in sorted(filter(_MEDIA_TYPE.fullmatch, content), key=JSON.__ne__):
        schema = _resolve(document, _get(content, content_type).get("schema"))
        if content_type == MULTIPART:
            if field := _find_file_field(schema):
                return BodyFormat(MULTIPART, field)
        # FastAPI declares JSON for a body of `str` or `bytes` too, and hands it plain bytes.
        elif content_type != JSON or _is_container(document, schema):
            return BodyFormat(content_type)
    return None


def _get(parent: Any, key: str) -> dict[str, Any]:
    child = parent.get(key) if isinstance(parent, dict) else None
    return child if isinstance(child, dict) else {}


def _find_path(paths: dict[str, Any], path: str) -> Any:
    """A literal path precedes templates such as /models/{name}."""
    if path in paths:
        return paths[path]
    segments = path.split("/")
    for template, item in paths.items():
        wanted = template.split("/")
        if (
            len(wanted) == len(segments)
            and all(x == y or x.startswith("{") for x, y in zip(wanted, segments, strict=True))
            and _get(item, "post")
        ):
            return item
    return None


def _resolve(document: Any, node: Any) -> dict[str, Any]:
    """Follow references within the document. Any other reference leads to an empty object."""
    for _ in range(_DEPTH_MAX):
        if not isinstance(node, dict):
            break
        if not isinstance(reference := node.get("$ref"), str):
            return node
        node = document
        for key in reference.removeprefix("#/").split("/"):
            node = _get(node, key)
    return {}


def _is_container(document: Any, schema: dict[str, Any], depth: int = _DEPTH_MAX) -> bool:
    """Whether the schema admits only objects, arrays and null."""
    options = schema.get("anyOf") or schema.get("oneOf") or schema.get("allOf")
    if isinstance(options, list):
        return depth > 0 and all(
            _is_container(document, _resolve(document, option), depth - 1) for option in options
        )
    return schema.get("type") in ("object", "array", "null")


def _find_file_field(schema: dict[str, Any]) -> str:
    """The name of a form's only required field, if that is a file."""
    properties = _get(schema, "properties")
    match schema.get("required") or list(properties):
        case [str(name)]:
            field = _get(properties, name)
            if field.get("format") == "binary" or "contentMediaType" in field:
                return name
    return ""
