"""Turns a seller's chat answer into the events and the object of OpenAI's Responses API."""

from collections.abc import Callable
from typing import Any

import msgspec

from node.calls.orders import CallReceipt
from node.machine.clock import read_clock_ms
from node.models.answers import frame_named
from node.models.nesting import Json
from node.models.parts import AnswerPart, Parts, Step, make_id
from node.models.response_tools import RequestTools
from node.models.server_errors import is_overflow
from node.models.usage import (
    build_report,
    pick_econode_fields,
    read_cached,
    read_count,
)

_STEMS = {
    "message": "output_text",
    "reasoning": "reasoning_text",
    "function_call": "function_call_arguments",
    "custom_tool_call": "custom_tool_call_input",
}
"""By type of output item, the middle part of its events' names: `response.STEM.delta`."""
_INCOMPLETE_REASONS = {"length": "max_output_tokens", "content_filter": "content_filter"}
_ECHOED: Json = {
    **dict.fromkeys(("model", "instructions", "max_output_tokens", "temperature", "top_p")),
    "metadata": {},
    "parallel_tool_calls": True,
    "tool_choice": "auto",
    "tools": [],
}


class ResponseEvents:
    """Converts one answer into the Responses format. `request` is the client's request.
    `store_items` is called with the output items at the end, to store them for later requests.
    """

    def __init__(
        self, request: Json, tools: RequestTools, store_items: Callable[[list[Json]], None]
    ) -> None:
        self._common_fields: Json = {
            key: request.get(key, default) for key, default in _ECHOED.items()
        }
        self._common_fields |= {
            "id": make_id("resp"),
            "object": "response",
            "store": False,
            "error": None,
        }
        self._common_fields |= {"created_at": read_clock_ms() // 1000, "incomplete_details": None}
        self._tools = tools
        self._store_items = store_items
        self._parts = Parts()
        self._items: list[Json] = []
        self._events: list[bytes] = []
        self._sequence_number = 0
        for kind in ("created", "in_progress"):
            self._emit(kind, response=self._common_fields | {"status": "in_progress", "output": []})

    def convert_lines(self, lines: list[bytes]) -> bytes:
        self._apply(self._parts.add_lines(lines))
        return self._flush()

    def keep_alive(self) -> bytes:
        """Send an `in_progress` event. Codex gives up after five minutes without an event, and does
        not count a comment as one."""
        self._emit(
            "in_progress", response=self._common_fields | {"status": "in_progress", "output": []}
        )
        return self._flush()

    def end(self, receipt: CallReceipt) -> bytes:
        """Return the stream's last events.

        Codex (OpenAI's coding agent) repeats its request after `response.incomplete`, and pays each
        time. So that event is sent only if the client set a token limit. Otherwise an answer that
        the budget cut ends with `response.failed`, under a code that Codex does not retry. One that
        hit the server's own limit ends with `response.completed`, and the status `incomplete`.
        """
        earlier_events = self._flush()
        response = self._finish(receipt)
        if self._common_fields["max_output_tokens"] is not None:
            self._emit(response["status"], response=response)
        elif reason := response["usage"].get("cut_short"):
            if self._items and "call_id" in self._items[-1]:
                # Codex runs a tool call as soon as it is closed, even one that was cut off.
                self._sequence_number -= len(self._events)
                self._events.clear()
            error = {"code": "insufficient_quota", "message": reason}
            self._emit("failed", response=response | {"status": "failed", "error": error})
        else:
            self._emit("completed", response=response)
        return earlier_events + self._flush()

    def fail(self, status: int, error: Json) -> bytes:
        """Send both `error` and `response.failed`.

        OpenAI's client libraries raise an exception only for an event `error` that also has a field
        `error`. Codex reads `response.failed` instead, and shortens its conversation if the code
        there is `context_length_exceeded`.
        """
        error = error | {
            "code": "context_length_exceeded" if is_overflow(error) else str(error["code"])
        }
        event = {**error, "error": error, "type": "error", "sequence_number": self._sequence_number}
        self._events.append(frame_named(event))
        self._sequence_number += 1
        summary = {"code": error["code"], "message": error["message"]}
        self._emit(
            "failed",
            response=self._common_fields | {"status": "failed", "output": [], "error": summary},
        )
        events = self._flush()
        # Keep the items so far, since the client may refer to them. Their closing events are not
        # sent, so that the client does not run a tool call that was cut off.
        self._apply(self._parts.end())
        self._store_items(self._items)
        return events

    def encode_unstreamed(self, receipt: CallReceipt) -> bytes:
        self.convert_lines(receipt.pieces)
        return msgspec.json.encode(self._finish(receipt))

    def _finish(self, receipt: CallReceipt) -> Json:
        self._apply(self._parts.end())
        self._store_items(self._items)
        incomplete_reason = _INCOMPLETE_REASONS.get(self._parts.finish_reason)
        usage = build_report(receipt)["usage"]
        reasoning_tokens = read_count(usage.get("completion_tokens_details"), "reasoning_tokens")
        counts = {
            "input_tokens": usage["prompt_tokens"],
            "input_tokens_details": {"cached_tokens": read_cached(usage), "cache_write_tokens": 0},
            "output_tokens": usage["completion_tokens"],
            "output_tokens_details": {"reasoning_tokens": reasoning_tokens},
        }
        return self._common_fields | {
            "status": "incomplete" if incomplete_reason else "completed",
            "incomplete_details": incomplete_reason and {"reason": incomplete_reason},
            "output": self._items,
            "usage": counts | {"total_tokens": usage["total_tokens"]} | pick_econode_fields(usage),
        }

    def _apply(self, steps: list[Step]) -> None:
        for action, part, text in steps:
            if action == "open":
                self._open(part)
            elif action == "close":
                self._close(part)
            elif (kind := self._items[-1]["type"]) != "custom_tool_call":  # its input is still JSON
                self._emit(f"{_STEMS[kind]}.delta", **self._locate(part), delta=text)

    def _open(self, part: AnswerPart) -> None:
        item: Json
        if part.kind == "text":
            item = {"id": make_id("msg"), "type": "message", "role": "assistant", "content": []}
        elif part.kind == "reasoning":
            item = {"id": make_id("rs"), "type": "reasoning", "summary": [], "content": []}
        else:
            origin = self._tools.get_origin(part.name)
            if origin.is_custom:
                item = {"id": make_id("ctc"), "type": "custom_tool_call", "input": ""}
            else:
                item = {"id": make_id("fc"), "type": "function_call", "arguments": ""}
            item |= {"name": origin.name, "call_id": part.call_id}
            if origin.namespace:
                item["namespace"] = origin.namespace
        item["status"] = "in_progress"
        self._items.append(item)
        self._emit("output_item.added", output_index=part.index, item=item)
        if part.kind != "call":
            self._emit("content_part.added", **self._locate(part), part=_make_content(part, ""))

    def _close(self, part: AnswerPart) -> None:
        item = self._items[-1]
        location = self._locate(part)
        text = part.text
        stem = _STEMS[item["type"]]
        if item["type"] == "function_call":
            item["arguments"] = text or "{}"
            self._emit(f"{stem}.done", **location, name=item["name"], arguments=item["arguments"])
        elif item["type"] == "custom_tool_call":
            tool_input = (part.parse_arguments() or {}).get("input")
            item["input"] = tool_input if isinstance(tool_input, str) else text
            self._emit(f"{stem}.delta", **location, delta=item["input"])
            self._emit(f"{stem}.done", **location, input=item["input"])
        else:
            item["content"] = [_make_content(part, text)]
            self._emit(f"{stem}.done", **location, text=text)
            self._emit("content_part.done", **location, part=item["content"][0])
        is_cut = self._parts.finish_reason in _INCOMPLETE_REASONS and part is self._parts.all[-1]
        item["status"] = "incomplete" if is_cut else "completed"
        self._emit("output_item.done", output_index=part.index, item=item)

    def _locate(self, part: AnswerPart) -> Json:
        location = {"item_id": self._items[-1]["id"], "output_index": part.index}
        return location if part.kind == "call" else location | {"content_index": 0}

    def _emit(self, kind: str, **fields: Any) -> None:
        event = {"type": f"response.{kind}", "sequence_number": self._sequence_number, **fields}
        if kind.startswith("output_text"):
            event["logprobs"] = []
        self._events.append(frame_named(event))
        self._sequence_number += 1

    def _flush(self) -> bytes:
        events = self._events
        self._events = []
        return b"".join(events)


def _make_content(part: AnswerPart, text: str) -> Json:
    if part.kind == "reasoning":
        return {"type": "reasoning_text", "text": text}
    return {"type": "output_text", "text": text, "annotations": [], "logprobs": []}
