"""Turns a seller's answer into the events and the object of Anthropic's Messages API.

The answer is a chat's, or is in that API already. Only its lines show which, since a request can
move to another seller after its response has begun.
"""

import msgspec

from identity.errors import InvalidBytes
from node.calls.orders import CallReceipt
from node.models.answers import frame_named
from node.models.errors import wrap_for_anthropic
from node.models.nesting import Json, decode_object
from node.models.parts import AnswerPart, Parts, Step, make_id
from node.models.usage import build_report, pick_econode_fields, read_cached
from node.problem import Problem
from protocols.calls.metering import read_message_line

_REASONS = {"length": "max_tokens", "content_filter": "refusal"}
_BLOCK_EVENTS = ("content_block_start", "content_block_delta", "content_block_stop")
_DELTAS = {
    "text": ("text_delta", "text"),
    "reasoning": ("thinking_delta", "thinking"),
    "call": ("input_json_delta", "partial_json"),
}


class MessageEvents:
    """Converts one answer into Anthropic's format; `request` is the client's request. Anthropic
    reports input tokens in a stream's first event, but a chat counts them only at the end.
    So its first event reports 0, and the last one has the real counts.
    """

    def __init__(self, request: Json) -> None:
        self._head = {"id": make_id("msg"), "type": "message", "role": "assistant"}
        self._head["model"] = request.get("model", "")
        self._parts = Parts()
        self._stop_sequences = request.get("stop_sequences") or ()
        empty: Json = {"content": [], "stop_reason": None, "stop_sequence": None}
        message = self._head | empty | {"usage": {"input_tokens": 0, "output_tokens": 0}}
        self._unsent_start_event = frame_named({"type": "message_start", "message": message})
        self._is_native: bool | None = None
        self._native_end: Json = {}

    def convert_lines(self, lines: list[bytes]) -> bytes:
        if not lines:
            return b""
        if self._is_native is None:
            self._is_native = is_anthropic_line(lines[0])
        if self._is_native:
            return b"".join(self._forward_native(_decode(line)) for line in lines)
        return self._frame(self._parts.add_lines(lines))

    def _forward_native(self, event: Json) -> bytes:
        kind = event.get("type")
        if kind == "message_start" and self._unsent_start_event:
            self._unsent_start_event = frame_named(event)
        elif kind == "message_delta" and isinstance(event.get("delta"), dict):
            self._native_end = event["delta"]  # `end` sends it, with the billed usage
        elif kind in _BLOCK_EVENTS:
            block = event.get("content_block")
            if isinstance(block, dict) and block.get("type") == "tool_use":
                block.setdefault("input", {})  # the API requires it, and llama.cpp leaves it out
            return self._frame([]) + frame_named(event)
        return self._frame([])

    def keep_alive(self) -> bytes:
        return self._frame([]) + frame_named({"type": "ping"})

    def end(self, receipt: CallReceipt) -> bytes:
        last = {
            "type": "message_delta",
            "delta": self._make_stop_fields(),
            "usage": _make_usage(receipt),
        }
        events = self._frame(self._parts.end())
        return events + frame_named(last) + frame_named({"type": "message_stop"})

    def fail(self, status: int, error: Json) -> bytes:
        return frame_named(wrap_for_anthropic(status, error))

    def encode_unstreamed(self, receipt: CallReceipt) -> bytes:
        if receipt.pieces and is_anthropic_line(receipt.pieces[0]):
            message = {"stop_sequence": None} | _decode(receipt.pieces[0])
            return msgspec.json.encode(message | {"usage": _make_usage(receipt)})
        self._parts.add_lines(receipt.pieces)
        content = [_make_block(part, is_whole=True) for part in self._parts.all]
        rest = {"content": content, "usage": _make_usage(receipt)}
        return msgspec.json.encode(self._head | self._make_stop_fields() | rest)

    def _frame(self, steps: list[Step]) -> bytes:
        """Encode the steps as events, preceded by `message_start` if that is still unsent."""
        events = [self._unsent_start_event]
        self._unsent_start_event = b""
        for action, part, text in steps:
            event: Json = {"type": "content_block_stop", "index": part.index}
            if action == "open":
                block = _make_block(part, is_whole=False)
                event |= {"type": "content_block_start", "content_block": block}
            elif action == "add":
                kind, key = _DELTAS[part.kind]
                event |= {"type": "content_block_delta", "delta": {"type": kind, key: text}}
            events.append(frame_named(event))
        return b"".join(events)

    def _make_stop_fields(self) -> Json:
        if self._native_end:
            return {"stop_sequence": None} | self._native_end
        parts = self._parts
        if parts.finish_reason in _REASONS:
            return {"stop_reason": _REASONS[parts.finish_reason], "stop_sequence": None}
        if any(part.kind == "call" for part in parts.all):
            return {"stop_reason": "tool_use", "stop_sequence": None}
        if parts.stop and parts.stop in self._stop_sequences:
            return {"stop_reason": "stop_sequence", "stop_sequence": parts.stop}
        return {"stop_reason": "end_turn", "stop_sequence": None}


def is_anthropic_line(line: bytes) -> bool:
    try:
        return bool(read_message_line(line).type)
    except InvalidBytes:  # a chat may have any further fields
        return False


def _decode(line: bytes) -> Json:
    try:
        return decode_object(line)
    except ValueError as error:
        raise Problem("seller-failed", f"its answer is no JSON: {error}", status=502) from None


def _make_block(part: AnswerPart, *, is_whole: bool) -> Json:
    text = part.text if is_whole else ""
    if part.kind == "text":
        return {"type": "text", "text": text}
    if part.kind == "reasoning":
        return {"type": "thinking", "thinking": text, "signature": ""}
    arguments = part.parse_arguments() if is_whole else None
    return {"type": "tool_use", "id": part.call_id, "name": part.name, "input": arguments or {}}


def _make_usage(receipt: CallReceipt) -> Json:
    """The `usage` object. In this API, `input_tokens` excludes cached tokens."""
    usage = build_report(receipt)["usage"]
    cached = read_cached(usage)
    return {
        "input_tokens": usage["prompt_tokens"] - cached,
        "cache_creation_input_tokens": 0,
        "cache_read_input_tokens": cached,
        "output_tokens": usage["completion_tokens"],
        **pick_econode_fields(usage),
    }
