"""Turns a seller's chat answer into the events and the object of OpenAI's Responses API."""

import secrets
from dataclasses import dataclass, field
from typing import Any

import msgspec

from node.features.calls.buyer import Receipt
from node.features.models.answers import describe_cost, frame
from node.features.models.response_requests import Json
from node.machine.clock import read_clock_ms
from node.problem import Problem
from protocols.calls.metering import ToolCall, read_choices

ITEMS_MAX = 4_096
_ARGUMENTS, _REASONING, _TEXT = "function_call_arguments", "reasoning_text", "output_text"
_CUT_BY = {"length": "max_output_tokens", "content_filter": "content_filter"}
_ECHOED: Json = {
    **dict.fromkeys(("model", "instructions", "max_output_tokens", "temperature", "top_p")),
    "metadata": {},
    "parallel_tool_calls": True,
    "tool_choice": "auto",
    "tools": [],
}


@dataclass(slots=True)
class _Item:
    """One item of the output. `kind` is the middle of its events' types."""

    kind: str
    index: int
    fields: Json
    pieces: list[str] = field(default_factory=list)

    def locate(self) -> Json:
        place = {"item_id": self.fields["id"], "output_index": self.index}
        return place if self.kind == _ARGUMENTS else place | {"content_index": 0}

    def make_part(self) -> Json:
        part = {"type": self.kind, "text": "".join(self.pieces)}
        return {**part, "annotations": [], "logprobs": []} if self.kind == _TEXT else part


class ResponseEvents:
    """One response to the request `asked`. The lines that it takes have passed the call's meter."""

    def __init__(self, asked: Json) -> None:
        self._head: Json = {key: asked.get(key, usual) for key, usual in _ECHOED.items()}
        self._head |= {"id": _make_id("resp"), "object": "response", "store": False, "error": None}
        self._head |= {"created_at": read_clock_ms() // 1000, "incomplete_details": None}
        self._items: list[_Item] = []
        self._text: _Item | None = None
        self._calls: dict[int, _Item] = {}
        self._events: list[bytes] = []
        self._count, self._finish = 0, ""
        for kind in ("created", "in_progress"):
            self._emit(kind, response=self._head | {"status": "in_progress", "output": []})

    def take(self, lines: list[bytes]) -> bytes:
        for choice in (each for line in lines for each in read_choices(line)):
            self._finish = choice.finish_reason or self._finish
            if said := choice.delta or choice.message:
                self._add_text(_REASONING, said.reasoning_content or said.reasoning)
                self._add_text(_TEXT, said.content or said.refusal)
                for call in said.tool_calls or ():
                    self._add_call(call, is_whole=choice.delta is None)
        return self._flush()

    def end(self, receipt: Receipt) -> bytes:
        response = self._finish_response(receipt)
        self._emit(response["status"], response=response)
        return self._flush()

    def fail(self, document: Json) -> bytes:
        """`error` stands beside the event's own fields, because only that makes clients raise."""
        event = {**document["error"], **document, "type": "error", "sequence_number": self._count}
        return b"event: error\n" + frame(msgspec.json.encode(event))

    def make_whole(self, receipt: Receipt) -> bytes:
        self.take(receipt.pieces)
        return msgspec.json.encode(self._finish_response(receipt))

    def _finish_response(self, receipt: Receipt) -> Json:
        cut_by, paid = _CUT_BY.get(self._finish), receipt.paid
        status = "incomplete" if cut_by else "completed"
        for item in self._items:
            self._close(item, status)
        usage = {
            "input_tokens": paid.inputs,
            "input_tokens_details": {"cached_tokens": 0, "cache_write_tokens": 0},
            "output_tokens": paid.outputs,
            "output_tokens_details": {"reasoning_tokens": 0},
        }
        return self._head | {
            "status": status,
            "incomplete_details": cut_by and {"reason": cut_by},
            "output": [item.fields for item in self._items],
            "usage": usage | describe_cost(receipt),
        }

    def _add_text(self, kind: str, text: str | None) -> None:
        if not text:
            return
        if self._text is None or self._text.kind != kind:
            if kind == _TEXT:
                item = self._open(kind, "msg", type="message", role="assistant", content=[])
            else:
                item = self._open(kind, "rs", type="reasoning", summary=[], content=[])
            self._emit("content_part.added", **item.locate(), part=item.make_part())
            self._text = item
        self._append(self._text, text)

    def _add_call(self, call: ToolCall, *, is_whole: bool) -> None:
        """Some servers give all calls one index, or none: a new id begins a call, too."""
        if call.function is None:
            return
        item, name = self._calls.get(call.index or 0), call.function.name
        if item is None or is_whole or (name and call.id and call.id != item.fields["call_id"]):
            named = {"name": name or "", "call_id": call.id or _make_id("call"), "arguments": ""}
            item = self._open(_ARGUMENTS, "fc", type="function_call", **named)
            self._calls[call.index or 0] = item
        elif name and name != item.fields["name"]:
            item.fields["name"] += name
        if call.function.arguments:
            self._append(item, call.function.arguments)

    def _open(self, kind: str, prefix: str, **fields: Any) -> _Item:
        if len(self._items) >= ITEMS_MAX:
            detail = f"expected at most {ITEMS_MAX} items in the seller's answer, got more"
            raise Problem("seller-failed", detail, status=502)
        if self._text is not None:
            self._close(self._text, "completed")
            self._text = None
        fields |= {"id": _make_id(prefix), "status": "in_progress"}
        self._items.append(item := _Item(kind, len(self._items), fields))
        self._emit("output_item.added", output_index=item.index, item=fields)
        return item

    def _append(self, item: _Item, text: str) -> None:
        item.pieces.append(text)
        self._emit(f"{item.kind}.delta", **item.locate(), delta=text)

    def _close(self, item: _Item, status: str) -> None:
        if item.fields["status"] != "in_progress":
            return
        place, part = item.locate(), item.make_part()
        if item.kind == _ARGUMENTS:
            item.fields["arguments"] = part["text"]
            self._emit(
                f"{item.kind}.done", **place, name=item.fields["name"], arguments=part["text"]
            )
        else:
            item.fields["content"] = [part]
            self._emit(f"{item.kind}.done", **place, text=part["text"])
            self._emit("content_part.done", **place, part=part)
        item.fields["status"] = status
        self._emit("output_item.done", output_index=item.index, item=item.fields)

    def _emit(self, kind: str, **fields: Any) -> None:
        event = {"type": f"response.{kind}", "sequence_number": self._count, **fields}
        if kind.startswith(_TEXT):
            event["logprobs"] = []
        self._events += [f"event: response.{kind}\n".encode(), frame(msgspec.json.encode(event))]
        self._count += 1

    def _flush(self) -> bytes:
        events, self._events = self._events, []
        return b"".join(events)


def _make_id(prefix: str) -> str:
    return f"{prefix}_{secrets.token_hex(12)}"
