"""Decodes an untrusted JSON object that the node will encode again, and limits its depth.

Without the limit, Python could decode a value that is nested too deeply to be encoded again from a
deeper call stack.
"""

from typing import Any

import msgspec

Json = dict[str, Any]
DEPTH_MAX = 256
_OBJECT = msgspec.json.Decoder(Json)


def decode_object(data: bytes | str | msgspec.Raw) -> Json:
    """Decode a JSON object. Raises ValueError if it is invalid or nested too deeply."""
    try:
        document: Json = _OBJECT.decode(data)
    except RecursionError:
        raise _explain_depth() from None
    check_depth(document)
    return document


def check_depth(document: Json) -> None:
    """Raise ValueError if the object is nested deeper than DEPTH_MAX."""
    level: list[Any] = [document]
    for _ in range(DEPTH_MAX):
        values = (
            container.values() if type(container) is dict else container for container in level
        )
        level = [
            child
            for container in values
            for child in container
            if type(child) is dict or type(child) is list
        ]
        if not level:
            return
    raise _explain_depth()


def _explain_depth() -> ValueError:
    return ValueError(f"expected at most {DEPTH_MAX} levels of lists and objects, got more")
