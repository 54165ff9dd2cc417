"""Sorts a chat's answer into its parts: reasoning, text and tool calls.

The Responses API and Anthropic's API both stream one part after the other. A chat stream may
interleave its tool calls, so a part waits here until the one before it is complete.
"""

import secrets
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Literal

import msgspec

from node.models.nesting import Json, decode_object
from node.problem import Problem
from protocols.calls.metering import ToolCall, read_choices

PARTS_MAX = 4_096
_NAME_CHARS_MAX = 1_024
Kind = Literal["reasoning", "text", "call"]


@dataclass(slots=True, eq=False)
class AnswerPart:
    """One part of an answer. For a tool call, `pieces` are the fragments of its arguments."""

    kind: Kind
    index: int
    name: str = ""
    call_id: str = ""
    pieces: list[str] = field(default_factory=list)
    is_complete: bool = False

    @property
    def text(self) -> str:
        return "".join(self.pieces)

    def parse_arguments(self) -> Json | None:
        """A call's arguments; None unless they are a whole JSON object."""
        try:
            return decode_object(self.text)
        except ValueError:
            return None


Step = tuple[Literal["open", "add", "close"], AnswerPart, str]
"""One step of streaming a part: the action, the part, and the text to add."""


class Parts:
    """The parts of one answer. `finish_reason` is the answer's finish reason, and `stop` the stop
    sequence that ended it, if the server names one."""

    def __init__(self) -> None:
        self.all: list[AnswerPart] = []
        self.finish_reason = ""
        self.stop = ""
        self._calls: dict[int, AnswerPart] = {}
        self._current = self._pieces_sent = 0
        self._is_open = False

    def add_lines(self, lines: list[bytes]) -> list[Step]:
        """Add the seller's JSON lines, and return the steps to stream now. Raises Problem."""
        for choice in (parsed for line in lines for parsed in read_choices(line)):
            if choice.finish_reason:
                self.finish_reason = choice.finish_reason
                for stop in (choice.stop_reason, choice.matched_stop):
                    with suppress(ValueError):  # null, or the number of a token
                        self.stop = msgspec.json.decode(stop, type=str)
            if message := choice.delta or choice.message:
                self._add_text("reasoning", message.reasoning_content or message.reasoning)
                self._add_text("text", message.content or message.refusal)
                for call in message.tool_calls or ():
                    self._add_call(call, is_whole=choice.delta is None)
        return self._advance()

    def end(self) -> list[Step]:
        for part in self.all:
            part.is_complete = True
        return self._advance()

    def _add_text(self, kind: Kind, text: str | None) -> None:
        if text:
            continues_last = self.all and self.all[-1].kind == kind
            part = self.all[-1] if continues_last else self._begin(kind)
            part.pieces.append(text)

    def _add_call(self, call: ToolCall, *, is_whole: bool) -> None:
        """Add a piece of a tool call. Some servers give all calls the same index, or none, so a new
        id also begins a new call."""
        if call.function is None:
            return
        part = self._calls.get(call.index or 0)
        name = call.function.name
        if part is None or is_whole or (name and call.id and call.id != part.call_id):
            part = self._calls[call.index or 0] = self._begin("call")
            part.name = name or ""
            part.call_id = call.id or make_id("call")
        elif name and name != part.name:
            part.name += name
        if len(part.name) > _NAME_CHARS_MAX:
            detail = f"expected a tool's name to have at most {_NAME_CHARS_MAX} characters"
            raise Problem("seller-failed", detail, status=502)
        if call.function.arguments:
            part.pieces.append(call.function.arguments)

    def _begin(self, kind: Kind) -> AnswerPart:
        if len(self.all) >= PARTS_MAX:
            detail = f"expected at most {PARTS_MAX} parts in the seller's answer, got more"
            raise Problem("seller-failed", detail, status=502)
        if self.all:
            last = self.all[-1]
            last.is_complete = last.kind != "call" or last.parse_arguments() is not None
        self.all.append(AnswerPart(kind, len(self.all)))
        return self.all[-1]

    def _advance(self) -> list[Step]:
        steps: list[Step] = []
        while self._current < len(self.all):
            part = self.all[self._current]
            if not self._is_open and (part.pieces or part.is_complete):  # its name is whole now
                self._is_open = True
                steps.append(("open", part, ""))
            steps += [("add", part, piece) for piece in part.pieces[self._pieces_sent :]]
            self._pieces_sent = len(part.pieces)
            if not part.is_complete:
                break
            steps.append(("close", part, ""))
            self._current = self._current + 1
            self._pieces_sent = 0
            self._is_open = False
        return steps


def make_id(prefix: str) -> str:
    return f"{prefix}_{secrets.token_hex(12)}"
