"""Notices a broken answer: an empty one, endless repetition, or a break of the request's schema."""

import re
from collections import defaultdict
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass, field
from typing import Any

import msgspec

from identity.errors import InvalidBytes
from node.models.judging.schema_validation import fits_schema
from node.models.message_events import is_anthropic_line
from node.models.nesting import Json
from node.models.parts import Parts
from node.problem import Problem
from protocols.calls.metering import read_choices, read_message_line

_PERIOD_CHARS_MAX = 500
_REPEATED_CHARS_MIN, _REPEATS_MIN = 96, 5
_COUNT = re.compile(r"(?<!\d)\d{1,3}(?!\d)")


@dataclass
class WholeAnswer:
    """A whole answer. `calls` has the name and the arguments of each call of a tool."""

    text: str = ""
    reasoning: str = ""
    calls: list[tuple[str, str]] = field(default_factory=list)
    is_cut: bool = False
    """Whether a limit on its length has ended it."""


def read_answer(lines: Sequence[bytes], path: str = "chat/completions") -> WholeAnswer:
    """Join a seller's lines, as the client of that route reads them. Unreadable ones are empty."""
    with suppress(InvalidBytes, Problem):
        is_message = path == "messages" and lines and is_anthropic_line(lines[0])
        return _read_message(lines) if is_message else _read_chat(lines)
    return WholeAnswer()


def _read_chat(lines: Sequence[bytes]) -> WholeAnswer:
    parts = Parts()
    parts.add_lines(list(lines))
    texts = [part.text for part in parts.all if part.kind == "text"]
    texts = texts or [choice.text or "" for line in lines for choice in read_choices(line)]
    reasoning = "".join(part.text for part in parts.all if part.kind == "reasoning")
    calls = [(part.name, part.text) for part in parts.all if part.kind == "call"]
    return WholeAnswer("".join(texts), reasoning, calls, parts.finish_reason == "length")


def _read_message(lines: Sequence[bytes]) -> WholeAnswer:
    texts, thoughts = list[str](), list[str]()
    names, arguments = dict[int, str](), defaultdict[int, list[str]](list)
    is_cut = False
    for data in lines:
        line = read_message_line(data)
        is_cut |= line.is_last and b'"stop_reason":"max_tokens"' in data.replace(b" ", b"")
        for index, block in enumerate(line.list_blocks(), line.index):
            texts.append(block.text or "")
            thoughts.append(block.thinking or "")
            if block.name:
                names[index] = block.name
            whole = bytes(block.input).decode(errors="replace") if line.type == "message" else ""
            arguments[index].append(block.partial_json or whole)
    calls = [(name, "".join(arguments[index])) for index, name in names.items()]
    return WholeAnswer("".join(texts), "".join(thoughts), calls, is_cut)


def find_fault(request: Json, said: WholeAnswer) -> str:
    """What is broken in the answer to a chat or a completion; empty if nothing is."""
    if not (said.text.strip() or said.calls or (said.is_cut and (said.reasoning or said.text))):
        # The older form of a tool's call is not read.
        return "" if request.get("functions") else "it is empty"
    if request.get("n") not in (None, 1) or isinstance(request.get("prompt"), list):
        return ""  # its choices cannot be told apart here
    if said.is_cut:
        return "it repeats itself endlessly" if is_endless(said) else ""
    return _find_bad_call(request, said) or ("" if said.calls else _find_bad_json(request, said))


def is_endless(said: WholeAnswer, repeats_min: int = _REPEATS_MIN) -> bool:
    texts = said.text, said.reasoning, *(text for _, text in said.calls)
    return any(_repeats(text, max(repeats_min, _REPEATS_MIN)) for text in texts)


def outlasts_prompt(request: Json, said: WholeAnswer) -> bool:
    """Whether an answer repeats itself more often than its prompt has words, or asks for.

    A list of equal labels does not. A seller that merely claims to have ended by itself does.
    """
    prompt = str(request.get("messages") or request.get("prompt"))
    return is_endless(said, max([len(prompt.split()), *map(int, _COUNT.findall(prompt))]) + 1)


def _repeats(text: str, repeats_min: int) -> bool:
    for period in range(1, min(_PERIOD_CHARS_MAX, len(text) // repeats_min) + 1):
        length = max(_REPEATED_CHARS_MIN, repeats_min * period)
        if length <= len(text) and text[-length:-period] == text[period - length :]:
            return True
    return False


def _find_bad_call(request: Json, said: WholeAnswer) -> str:
    tools = request.get("tools")
    functions = [_get(tool, "function") for tool in tools] if isinstance(tools, list) else []
    schemas = {str(_get(each, "name")): _get(each, "parameters") for each in functions}
    choice = request.get("tool_choice")
    if schemas and not said.calls and (choice == "required" or _get(choice, "function")):
        return "it calls no tool, although it must"
    for name, arguments in said.calls:
        if name not in schemas:
            return "it calls an unknown tool"
        if not _fits(arguments or "{}", {"type": "object"}, schemas[name]):
            return "a tool's arguments break their schema"
    return ""


def _find_bad_json(request: Json, said: WholeAnswer) -> str:
    form = request.get("response_format")
    if _get(form, "type") not in ("json_object", "json_schema"):
        return ""
    schema = _get(_get(form, "json_schema"), "schema") or _get(form, "schema")
    return "" if _fits(said.text, schema) else "it is not the JSON that was asked for"


def _fits(text: str, *schemas: Any) -> bool:
    try:
        value = msgspec.json.decode(text)
    except ValueError, RecursionError:
        return False
    return all(fits_schema(value, schema) for schema in schemas if isinstance(schema, dict))


def _get(untrusted: object, key: str) -> Any:
    return untrusted.get(key) if isinstance(untrusted, Mapping) else None
