"""Joins the events of a streamed answer into a whole answer.

A seller can cut off only a stream at the paid token limit. So if an answer may reach that limit,
the seller asks its server for a stream, even though the buyer wants a whole answer.
"""

from contextlib import suppress
from typing import Any

from node.models.nesting import Json, decode_object

_CONCATENATED_FIELDS = frozenset(
    {"content", "reasoning_content", "reasoning", "refusal", "text", "arguments"}
)
_CONCATENATED_FIELDS |= {"thinking", "partial_json"}


class _Pieces(list[str]):
    """The pieces of one text."""


class Joiner:
    """Merges the events of one answer. Their choices must have passed `read_choices`."""

    def __init__(self) -> None:
        self._top_level_fields: Json = {}
        self._choices: dict[str, Json] = {}

    def add(self, event: Json) -> None:
        self._top_level_fields |= event
        for choice in event.get("choices") or ():
            joined = self._choices.setdefault(str(choice.get("index", 0)), {})
            delta = choice.pop("delta", None)
            choice.pop("message", None)
            _merge(joined, choice)
            if delta is not None:
                message = joined.setdefault("message", {"role": "assistant", "content": None})
                for call in delta.pop("tool_calls", None) or ():
                    _add_call(message.setdefault("tool_calls", []), call)
                _merge(message, delta)

    def finish(self) -> Json:
        # The keys are numbers as text, so sorting by length first gives numeric order.
        choices = [
            self._choices[key]
            for key in sorted(self._choices, key=lambda index: (len(index), index))
        ]
        kind = str(self._top_level_fields.get("object", "")).removesuffix(".chunk")
        return self._top_level_fields | {"object": kind, "choices": _concatenate_pieces(choices)}


class MessageJoiner:
    """Merges the events of one answer in Anthropic's form. They come from `MessageReader`."""

    def __init__(self) -> None:
        self._top_level_fields: Json = {}
        self._blocks: dict[int, Json] = {}

    def add(self, event: Json) -> None:
        piece = event.get("content_block") or event.get("delta") or {}
        if event["type"] == "message_start":
            self._top_level_fields |= event["message"]
        elif event["type"] == "message_delta":
            self._top_level_fields |= piece
        elif piece:
            if event["type"] == "content_block_delta":
                piece.pop("type", None)
            _merge(self._blocks.setdefault(event.get("index", 0), {}), piece)

    def finish(self) -> Json:
        content = _concatenate_pieces(list(self._blocks.values()))
        for block in content:
            if block.get("type") == "tool_use":
                block.setdefault("input", {})
                with suppress(ValueError):  # a call that was cut off has no arguments
                    block["input"] = decode_object(block.pop("partial_json", None) or "")
        return self._top_level_fields | {"type": "message", "content": content}


def _add_call(calls: list[Json], call: Json) -> None:
    """Merge a piece of a tool call into `calls`. Some servers give all calls the same index, or
    none, so a new id also begins a new call."""
    known = next(
        (earlier for earlier in reversed(calls) if earlier.get("index") == call.get("index")), None
    )
    if known is None or call.get("id") not in (None, "", known.get("id")):
        calls.append(known := {})
    _merge(known, call)


def _merge(joined: Json, piece: Json) -> None:
    for key, value in piece.items():
        existing = joined.get(key)
        if isinstance(value, str) and key in _CONCATENATED_FIELDS:
            if not isinstance(existing, _Pieces):
                existing = joined[key] = _Pieces()
            existing.append(value)
        elif isinstance(value, dict):
            if not isinstance(existing, dict):
                existing = joined[key] = {}
            _merge(existing, value)
        elif isinstance(value, list) and type(existing) is list:
            existing += value
        elif value or existing is None:
            joined[key] = value


def _concatenate_pieces(value: Any) -> Any:
    if isinstance(value, _Pieces):
        return "".join(value)
    if isinstance(value, dict):
        return {key: _concatenate_pieces(item) for key, item in value.items()}
    if isinstance(value, list):
        return [_concatenate_pieces(item) for item in value]
    return value
