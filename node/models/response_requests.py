"""Turns a request of OpenAI's Responses API into a chat request, which every server takes."""

from collections.abc import Callable

import msgspec

from node.models.chats import (
    Chat,
    ChatTranslation,
    convert,
    encode_chat,
    explain_unsupported_type,
    make_picture,
    make_text,
)
from node.models.nesting import Json
from node.models.response_tools import RequestTools
from node.problem import Problem

FindItem = Callable[[str], Json | None]
_NEEDS_STORAGE = ("previous_response_id", "conversation", "background", "prompt")
_TRANSLATED = ("input", "instructions", "max_output_tokens", "text", "reasoning", "store")
_IGNORED = ("include", "truncation", "stream_options", "metadata", "client_metadata", "n")
_CALLS = ("function_call", "custom_tool_call")
_RESULTS = ("function_call_output", "custom_tool_call_output")


class _Part(msgspec.Struct, frozen=True):
    type: str
    text: str = ""
    refusal: str = ""
    image_url: str | None = None
    file_data: str | None = None
    filename: str | None = None
    input_audio: Json | None = None


class _Item(msgspec.Struct, frozen=True):
    role: str = "user"
    content: str | list[_Part] | None = None
    call_id: str = ""
    namespace: str | None = None
    name: str | None = None
    arguments: str = ""
    input: str = ""
    output: str | list[_Part] = ""


class _Text(msgspec.Struct, frozen=True):
    format: Json | None = None
    verbosity: str | None = None


class _Request(msgspec.Struct, frozen=True):
    input: str | list[Json]
    instructions: str | None = None
    max_output_tokens: int | None = None
    text: _Text | None = None
    reasoning: Json | None = None
    tools: list[Json] | None = None
    tool_choice: str | Json | None = None


def translate_request(fields: Json, find_item: FindItem) -> tuple[ChatTranslation, RequestTools]:
    """Translate a Responses request. Fields unknown to that API pass unchanged. Raises Problem."""
    for key in _NEEDS_STORAGE:
        if fields.get(key):
            remedy = "send the whole conversation as `input`"
            raise Problem("invalid-request", "no responses are stored", where=key, remedy=remedy)
    request = convert(fields, _Request)
    tools = RequestTools(request.tools or [])
    handled_keys = {*_NEEDS_STORAGE, *_TRANSLATED, *_IGNORED}
    chat = {key: value for key, value in fields.items() if key not in handled_keys}
    chat["messages"], skipped = _make_messages(request, tools, find_item)
    chat["max_tokens"] = request.max_output_tokens
    chat["reasoning_effort"] = (request.reasoning or {}).get("effort")
    chat["tools"], chat["tool_choice"] = tools.convert_choice(request.tool_choice)
    if request.text is not None:
        chat |= {
            "response_format": _make_format(request.text.format),
            "verbosity": request.text.verbosity,
        }
    return ChatTranslation(encode_chat(chat), [*tools.skipped, *skipped]), tools


def _make_format(text_format: Json | None) -> Json | None:
    if not text_format or text_format.get("type") != "json_schema":
        return text_format
    schema = {
        key: value for key, value in text_format.items() if key != "type" and value is not None
    }
    return {"type": "json_schema", "json_schema": schema}


def _make_messages(
    request: _Request, tools: RequestTools, find_item: FindItem
) -> tuple[list[Json], list[str]]:
    """The chat messages, and the types of the skipped items, which come from OpenAI's own tools."""
    items = [{"content": request.input}] if isinstance(request.input, str) else request.input
    chat = Chat()
    skipped = []
    chat.add("system", _make_content(request.instructions))
    for fields in _resolve_references(items, find_item):
        kind = fields.get("type") or "message"
        if kind not in ("message", "reasoning", *_CALLS, *_RESULTS):
            skipped.append(f"input.{kind}")
            continue
        item = convert(fields, _Item, "input")
        if kind == "message":
            role = "system" if item.role == "developer" else item.role
            chat.add(role, _make_content(item.content))
        elif kind == "reasoning":
            chat.add_reasoning(
                "".join(part.get("text", "") for part in _make_content(item.content))
            )
        elif kind in _RESULTS:
            chat.add_result(item.call_id, _make_content(item.output))
        else:
            is_custom = kind == "custom_tool_call"
            arguments = msgspec.json.encode({"input": item.input}).decode()
            name = tools.get_name(item.namespace, item.name or "")
            chat.add_call(item.call_id, name, arguments if is_custom else item.arguments)
    return chat.finish(), skipped


def _resolve_references(items: list[Json], find_item: FindItem) -> list[Json]:
    """The items, with each reference replaced by its item. Raises Problem."""
    resolved = []
    seen = set[str]()
    for item in items:
        if item.get("type") != "item_reference" and item.keys() != {"id"}:
            resolved.append(item)
        elif (id_ := str(item.get("id"))) not in seen:  # repeats must not inflate the request
            seen.add(id_)
            if (stored := find_item(id_)) is not None:
                resolved.append(stored)
            elif not id_.startswith("rs_"):  # a conversation can do without earlier reasoning
                detail = f"the item {id_[:64]!r} is not stored: the node keeps items until it stops"
                remedy = "set `store` to false, so that your client sends whole items"
                raise Problem("invalid-request", detail, where="input", remedy=remedy)
    return resolved


def _make_content(content: str | list[_Part] | None) -> list[Json]:
    if not isinstance(content, list):
        return [make_text(content)] if content else []
    return [_make_part(part) for part in content]


def _make_part(part: _Part) -> Json:
    if part.type in ("input_text", "output_text", "reasoning_text", "text", "refusal"):
        return make_text(part.text or part.refusal)
    if part.type == "input_image" and part.image_url:
        return make_picture(part.image_url)
    if part.type == "input_file" and part.file_data:
        return {"type": "file", "file": {"filename": part.filename, "file_data": part.file_data}}
    if part.type == "input_audio":
        return {"type": "input_audio", "input_audio": part.input_audio}
    raise explain_unsupported_type(
        "input_text, or a picture, sound or file with its data", part.type, "input"
    )
