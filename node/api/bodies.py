"""Decodes the local API's request bodies from JSON into structs, and encodes its responses."""

import msgspec
from fastapi import Response

from econode.text.json_text import escape_json_bytes
from node.problem import Problem


def answer(value: msgspec.Struct) -> Response:
    """Encode a struct as a JSON response."""
    data = escape_json_bytes(msgspec.json.encode(value))
    return Response(data, media_type="application/json")


def give_bytes(data: bytes) -> Response:
    """Wrap raw bytes in a binary response."""
    return Response(data, media_type="application/octet-stream")


def parse[T](data: bytes, kind: type[T]) -> T:
    try:
        return msgspec.json.decode(data, type=kind)
    except (ValueError, RecursionError) as error:  # ValueError also covers invalid UTF-8
        message, _, path = str(error).partition(" - at ")
        raise Problem(
            "invalid-request",
            f"the request's body is invalid: {message}",
            where=path.strip("`"),
            remedy="see /openapi.json for the schema",
        ) from None
