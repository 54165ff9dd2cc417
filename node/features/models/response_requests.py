"""Turns a request of OpenAI's Responses API into a chat request, which every server takes."""

from typing import Any

import msgspec

from node.problem import Problem

Json = dict[str, Any]
_NEEDS_STORAGE = ("previous_response_id", "conversation", "background", "prompt")
_TRANSLATED = ("input", "instructions", "max_output_tokens", "text", "reasoning", "tools")
_WITH_TOOLS = ("tool_choice", "parallel_tool_calls")
_IGNORED = ("include", "truncation", "stream_options", "max_tool_calls", "client_metadata")


class _Part(msgspec.Struct, frozen=True):
    type: str
    text: str = ""
    refusal: str = ""
    image_url: str | None = None


class _Item(msgspec.Struct, frozen=True):
    type: str = "message"
    role: str = "user"
    content: str | list[_Part] | None = None
    call_id: str = ""
    name: str | None = None
    arguments: str = ""
    output: str | list[_Part] = ""


class _Text(msgspec.Struct, frozen=True):
    format: Json | None = None


class _Request(msgspec.Struct, frozen=True):
    input: str | list[_Item]
    instructions: str | None = None
    max_output_tokens: int | None = None
    text: _Text | None = None
    reasoning: Json | None = None
    tools: list[Json] | None = None
    tool_choice: str | Json | None = None
    parallel_tool_calls: bool | None = None


def translate_request(given: Json) -> bytes:
    """Fields that the Responses API lacks go to the seller as they are. Raises Problem."""
    for key in _NEEDS_STORAGE:
        if given.get(key):
            remedy = "send the whole conversation as `input`"
            raise Problem("invalid-request", "no responses are stored", where=key, remedy=remedy)
    try:
        asked = msgspec.convert(given, _Request)
    except msgspec.ValidationError as error:
        raise Problem("invalid-request", f"the request's body is invalid: {error}") from None
    taken = {*_NEEDS_STORAGE, *_TRANSLATED, *_WITH_TOOLS, *_IGNORED, "n"}
    chat = {key: value for key, value in given.items() if key not in taken}
    chat |= {"messages": _make_messages(asked), "max_tokens": asked.max_output_tokens}
    chat["reasoning_effort"] = (asked.reasoning or {}).get("effort")
    if asked.tools:
        choice = asked.tool_choice
        chat["tools"] = [_nest(tool, "function", "tools") for tool in asked.tools]
        chat["tool_choice"] = (
            _nest(choice, "function", "tool_choice") if isinstance(choice, dict) else choice
        )
        chat["parallel_tool_calls"] = asked.parallel_tool_calls
    if asked.text and (form := asked.text.format):
        has_schema = form.get("type") == "json_schema"
        chat["response_format"] = _nest(form, "json_schema", "text") if has_schema else form
    return msgspec.json.encode({key: value for key, value in chat.items() if value is not None})


def _nest(flat: Json, kind: str, where: str) -> Json:
    if flat.get("type") != kind:
        raise _refuse(kind, flat.get("type"), where)
    return {"type": kind, kind: {k: v for k, v in flat.items() if k != "type" and v is not None}}


def _make_messages(asked: _Request) -> list[Json]:
    items = [_Item(content=asked.input)] if isinstance(asked.input, str) else asked.input
    messages: list[Json] = []
    if asked.instructions:
        messages.append({"role": "system", "content": asked.instructions})
    for item in items:
        if item.type == "message":
            role = "system" if item.role == "developer" else item.role
            messages.append({"role": role, "content": _make_content(item.content or "")})
        elif item.type == "function_call":
            if not messages or messages[-1]["role"] != "assistant":
                messages.append({"role": "assistant", "content": ""})
            function = {"name": item.name, "arguments": item.arguments}
            call = {"id": item.call_id, "type": "function", "function": function}
            messages[-1].setdefault("tool_calls", []).append(call)
        elif item.type == "function_call_output":
            content = _make_content(item.output)
            messages.append({"role": "tool", "tool_call_id": item.call_id, "content": content})
        elif item.type != "reasoning":  # a chat does not repeat earlier reasoning
            raise _refuse("message, function_call or function_call_output", item.type, "input")
    return messages


def _make_content(content: str | list[_Part]) -> str | list[Json]:
    if isinstance(content, str):
        return content
    parts: list[Json] = []
    for part in content:
        if part.type in ("input_text", "output_text", "text", "refusal"):
            parts.append({"type": "text", "text": part.text or part.refusal})
        elif part.type == "input_image" and part.image_url:
            parts.append({"type": "image_url", "image_url": {"url": part.image_url}})
        else:
            raise _refuse("input_text, or input_image with image_url", part.type, "input")
    is_text = all(part["type"] == "text" for part in parts)
    return "\n".join(part["text"] for part in parts) if is_text else parts


def _refuse(expected: str, found: object, where: str) -> Problem:
    detail = f"expected the type {expected} in `{where}`, got {str(found)[:64]!r}"
    return Problem("invalid-request", detail, where=where, remedy="sellers run only the model")
