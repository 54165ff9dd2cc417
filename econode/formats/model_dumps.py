"""Takes pydantic's models apart without losing a field, or showing one that they hide."""

from collections import deque
from collections.abc import Callable, Mapping
from contextlib import suppress
from functools import lru_cache, partial
from math import isfinite
from typing import Any

_UNKNOWN = "\0unknown"


def dump_model(model: Any) -> Any:
    kind: Any = type(model)
    by_alias = _reads_its_aliases(kind)
    return dump_comparably(partial(model.model_dump, by_alias=by_alias, round_trip=True))


@lru_cache(256)
def _reads_its_aliases(model: Any) -> bool:
    """Whether a pydantic model reads the names that it writes. If not, fields would be lost."""

    def list_names(mode: str) -> set[str]:
        schema = model.model_json_schema(mode=mode)
        parts = (part.get("properties", {}) for part in (schema, *schema.get("$defs", {}).values()))
        return {name for part in parts for name, field in part.items() if "readOnly" not in field}

    with suppress(RuntimeError):  # it has no schema
        return list_names("serialization") <= list_names("validation")
    return True


def dump_comparably(dump: Callable[..., Any]) -> Any:
    """Dump a value by pydantic as for JSON, since its serializers may hide or convert a field.

    Sets, times and numbers that they leave alone stay Python's, so that `encode_value` can give
    them their one spelling.
    """
    from pydantic_core import to_jsonable_python

    def merge(raw: Any, written: Any) -> Any:
        match raw, written:
            case ((str() | int() | None), _):
                return written
            case float(), float():
                return written
            case Mapping(), dict() if len(raw) == len(written):
                items = map(merge, raw.values(), written.values())
                return dict(zip(map(merge, raw, written), items, strict=True))
            case list() | tuple() | deque(), list() if len(raw) == len(written):
                return [*map(merge, raw, written)]
            case set() | frozenset(), list():
                texts = sorted(map(repr, to_jsonable_python(raw, fallback=lambda _: _UNKNOWN)))
                return raw if texts == sorted(map(repr, written)) else sorted(written, key=repr)
        if written == _UNKNOWN or (isinstance(raw, float) and not isfinite(raw)):
            return raw
        with suppress(ValueError):
            return raw if to_jsonable_python(raw) == written else written
        return written

    # An object that pydantic does not know stays as it is, for `encode_value` to write or refuse.
    return merge(dump(), dump(mode="json", fallback=lambda _: _UNKNOWN))
