"""Checks inputs and results against a Python type, and gives that type's JSON Schema."""

import json
from collections import deque
from collections.abc import Iterator
from functools import cached_property, lru_cache, partial
from typing import Any, Literal, NewType

from pydantic import ConfigDict, TypeAdapter, ValidationError
from pydantic.json_schema import GenerateJsonSchema

from econode.formats.json_values import encode_json, is_value
from econode.formats.model_dumps import dump_comparably
from econode.plain_text import decode

FAULTS_MAX = 3
_STRICT = ConfigDict(strict=True, extra="forbid")
"""A misspelt field must not fall back to its default. A pydantic model keeps its own settings."""


class _Schemas(GenerateJsonSchema):
    ignored_warning_kinds = {"skipped-choice", "non-serializable-default"}  # noqa: RUF012

    def field_title_should_be_set(self, schema: Any) -> bool:
        return False  # it would only repeat the field's name

    def bytes_schema(self, schema: Any) -> Any:
        raise TypeError("JSON holds no bytes; use `str` with base64, or `bytes` alone")


class TypedJson:
    """Reads and checks the values of one type. Raises TypeError if JSON cannot hold them."""

    def __init__(self, kind: Any, *, is_strict: bool) -> None:
        # pydantic takes no settings for a dataclass itself, but hands them down to one.
        wrapped = NewType("wrapped", kind)  # type: ignore[valid-newtype]
        try:
            self._adapter = TypeAdapter(wrapped, config=_STRICT if is_strict else None)
        except (RuntimeError, TypeError) as error:
            raise TypeError(_read_first_sentence(error)) from None

    @staticmethod
    def of(kind: Any, *, is_strict: bool) -> "TypedJson":
        """A cached `TypedJson` for this type, since building one is slow."""
        return _build(repr(kind), kind, is_strict)

    def describe(self, mode: Literal["validation", "serialization"]) -> dict[str, Any]:
        """The JSON Schema of inputs (`validation`) or of results. Raises TypeError."""
        try:
            return self._adapter.json_schema(mode=mode, schema_generator=_Schemas)
        except RuntimeError as error:
            raise TypeError(_read_first_sentence(error)) from None

    @cached_property
    def admits_text(self) -> bool:
        schema = self._adapter.json_schema()
        return "string" in _list_kinds(schema, schema.get("$defs", {}), set())

    def read(self, data: bytes) -> Any:
        """The value of these bytes. Raises ValueError, which names the fields that are wrong.

        Bytes without the mark are a text if the type admits one, and JSON otherwise.
        """
        is_text = not is_value(data) and self.admits_text
        text = json.dumps(data.decode()) if is_text else decode(data)
        try:
            return self._adapter.validate_json(text, by_name=True)
        except ValidationError as error:
            raise ValueError(_name_faults(error)) from None

    def simplify(self, value: object) -> Any:
        """A result with only the fields that the type declares. Raises ValueError if it is not of
        that type."""
        try:
            checked = self._adapter.validate_python(_sort_sets(value), by_name=True)
        except ValidationError as error:
            raise ValueError(_name_faults(error)) from None
        return dump_comparably(
            partial(self._adapter.dump_python, checked, by_alias=True, warnings="error")
        )


@lru_cache(128)
def _build(_spelling: str, kind: Any, is_strict: bool) -> TypedJson:
    """`int | float` equals `float | int`, but reads differently: hence the spelling in the key."""
    return TypedJson(kind, is_strict=is_strict)


def _sort_sets(value: Any) -> Any:
    """Replace sets by sorted lists, before a check turns them into lists in an order of chance."""
    kind = type(value)
    if kind in (set, frozenset):
        return sorted(map(_sort_sets, value), key=encode_json)
    if kind is dict:
        return {key: _sort_sets(item) for key, item in value.items()}
    return kind(map(_sort_sets, value)) if kind in (list, tuple, deque) else value


def _list_kinds(schema: dict[str, Any], named: dict[str, Any], seen: set[str]) -> Iterator[str]:
    """The JSON types that a schema admits at its top."""
    if (name := schema.get("$ref", "").rpartition("/")[2]) and name not in seen:
        yield from _list_kinds(named[name], named, seen | {name})
    for choice in (*schema.get("anyOf", ()), *schema.get("oneOf", ())):
        yield from _list_kinds(choice, named, seen)
    is_open = schema.keys().isdisjoint(("type", "$ref", "anyOf", "oneOf"))
    yield schema.get("type", "string" if is_open else "")


def _name_faults(error: ValidationError) -> str:
    faults = error.errors(include_url=False, include_input=False, include_context=False)
    named = [
        f"{'.'.join(map(str, fault['loc']))}: {fault['msg']}".removeprefix(": ")
        for fault in faults[:FAULTS_MAX]
    ]
    more = len(faults) - len(named)
    return "; ".join(named) + (f"; and {more} more" if more else "")


def _read_first_sentence(error: Exception) -> str:
    return str(error).partition("\n")[0].partition(". ")[0]
