"""Turns a request of Anthropic's Messages API into a chat request, which every server takes."""

from collections.abc import Collection
from typing import Any, Literal

import msgspec

from node.models.attachments import replace_unreadable, require_readable
from node.models.chats import (
    Chat,
    ChatTranslation,
    convert,
    encode_chat,
    explain_unsupported_type,
    force_tool,
    make_picture,
    make_text,
    make_tool,
)
from node.models.nesting import Json

MESSAGE_FIELDS = ("system", "stop_sequences", "thinking", "output_config", "output_format")
"""The fields that Anthropic's API has beyond those of a chat."""
IGNORED_FIELDS = ("metadata", "cache_control", "stream_options", "n")
_CHOICES = {"auto": "auto", "any": "required", "none": "none"}
_KNOWN_BLOCK_TYPES = (
    "text",
    "image",
    "document",
    "search_result",
    "thinking",
    "tool_use",
    "tool_result",
    "tool_reference",
)
_BILLING_LINE = "x-anthropic-billing-header:"
"""Claude Code begins its system prompt with a block that starts like this. The block is dropped: it
differs in each request, and would defeat the server's prompt cache.
"""


class _Source(msgspec.Struct, frozen=True):
    type: str
    media_type: str = ""
    data: str = ""
    url: str = ""
    content: str | list[Json] = ""


class _Block(msgspec.Struct, frozen=True):
    type: str
    text: str = ""
    thinking: str = ""
    source: _Source | str | None = None
    id: str = ""
    name: str = ""
    input: Any = None
    tool_name: str = ""
    tool_use_id: str = ""
    content: str | list[Json] | None = None
    is_error: bool | None = None


class _Message(msgspec.Struct, frozen=True):
    role: Literal["user", "assistant", "system"]
    content: str | list[Json]


class _Tool(msgspec.Struct, frozen=True):
    name: str = ""
    type: str | None = None
    description: str | None = None
    input_schema: Json | None = None


class _Choice(msgspec.Struct, frozen=True):
    type: Literal["auto", "any", "none", "tool"]
    name: str = ""
    disable_parallel_tool_use: bool | None = None


class _Format(msgspec.Struct, frozen=True):
    schema: Json


class _Output(msgspec.Struct, frozen=True):
    format: _Format | None = None
    effort: str | None = None


class _Request(msgspec.Struct, frozen=True):
    messages: list[_Message]
    system: str | list[Json] | None = None
    stop_sequences: list[str] | None = None
    tools: list[_Tool] | None = None
    tool_choice: _Choice | None = None
    thinking: Json | None = None
    output_config: _Output | None = None
    output_format: _Format | None = None


def translate_message(fields: Json, unreadable: Collection[str] = ()) -> ChatTranslation:
    """Translate a Messages request. Fields unknown to that API pass unchanged. Raises Problem.

    `unreadable` are the types of a chat's parts that the model cannot take. In a tool's result a
    note replaces them, since an error would end the conversation. Elsewhere they are refused.
    """
    request = convert(fields, _Request)
    dropped = list[str]()
    chat = {
        key: value for key, value in fields.items() if key not in (*MESSAGE_FIELDS, *IGNORED_FIELDS)
    }
    chat |= {
        "messages": _make_messages(request, dropped, unreadable),
        "stop": request.stop_sequences or None,
    }
    chat |= _translate_tools(request, dropped)
    if request.thinking is not None and "chat_template_kwargs" not in chat:
        chat["chat_template_kwargs"] = {
            "enable_thinking": request.thinking.get("type") != "disabled"
        }
    output = request.output_config or _Output(request.output_format)
    if output_format := output.format or request.output_format:
        schema = {"name": "answer", "schema": output_format.schema}
        chat["response_format"] = {"type": "json_schema", "json_schema": schema}
    if output.effort:  # Ollama rejects an effort for a model that does not reason
        dropped.append("output_config.effort")
    return ChatTranslation(encode_chat(chat), dropped)


def simplify_system(fields: Json) -> str | list[Json] | None:
    """The system prompt of a valid request, without the block that would defeat a cache."""
    system: str | list[Json] | None = fields.get("system")
    if not isinstance(system, list):
        return system
    blocks = map(_make_block, _make_content(system, []))
    return [part for part in blocks if not part.get("text", "").startswith(_BILLING_LINE)]


def simplify_blocks(content: list[Json]) -> list[Json]:
    """Rebuild the blocks of a request that `translate_message` has accepted, from their known
    fields only. Text within documents, search results and references to tools becomes plain text,
    because servers skip those blocks."""
    blocks: list[Json] = []
    for block in _parse_blocks(content, []):
        if block.type == "thinking":
            blocks.append({"type": block.type, "thinking": block.thinking})
        elif block.type == "tool_use":
            call = {"id": block.id, "name": block.name, "input": block.input or {}}
            blocks.append({"type": block.type, **call})
        elif block.type == "tool_result":
            result: Json = {"type": block.type, "tool_use_id": block.tool_use_id}
            result["content"] = block.content or ""
            if isinstance(block.content, list):
                result["content"] = list(map(_make_block, _make_content(block.content, [])))
            if block.is_error:
                result["is_error"] = True
            blocks.append(result)
        else:
            blocks += map(_make_block, _make_parts(block, []))
    return blocks


def _make_block(part: Json) -> Json:
    """Convert a chat's content part into a block. Its source is always data, never an address."""
    if part["type"] == "text":
        return part
    is_picture = part["type"] == "image_url"
    url = part["image_url"]["url"] if is_picture else part["file"]["file_data"]
    if not url.startswith("data:"):
        return {"type": "text", "text": "[a file given by its address, which is not fetched]"}
    media_type, _, data = url.removeprefix("data:").partition(";base64,")
    source = {"type": "base64", "media_type": media_type, "data": data}
    return {"type": "image" if is_picture else "document", "source": source}


def _translate_tools(request: _Request, dropped: list[str]) -> Json:
    """Translate the tools and the tool choice. Anthropic's built-in tools, which have no schema,
    are dropped because other models do not know them."""
    declared = request.tools or []
    choice = request.tool_choice
    known = [
        tool for tool in declared if tool.input_schema is not None or tool.type in (None, "custom")
    ]
    dropped += [
        f"tools.{tool.type}"
        for tool in declared
        if tool.input_schema is None and tool.type not in (None, "custom")
    ]
    tools = [make_tool(tool.name, tool.description, tool.input_schema) for tool in known]
    if choice is None:
        return {"tools": tools}
    if choice.type == "tool":
        tools, chosen = force_tool(tools, choice.name)
    else:
        chosen = _CHOICES[choice.type]
    parallel_tool_calls = False if choice.disable_parallel_tool_use else None
    return {"tools": tools, "tool_choice": chosen, "parallel_tool_calls": parallel_tool_calls}


def _make_messages(
    request: _Request, dropped: list[str], unreadable: Collection[str]
) -> list[Json]:
    chat = Chat()
    system = _make_content(request.system, dropped)
    chat.add(
        "system", [part for part in system if not part.get("text", "").startswith(_BILLING_LINE)]
    )
    for message in request.messages:
        for block in _parse_blocks(message.content, dropped):
            if block.type == "thinking":
                chat.add_reasoning(block.thinking)
            elif block.type == "tool_use":
                chat.add_call(block.id, block.name, msgspec.json.encode(block.input or {}).decode())
            elif block.type == "tool_result":
                error_prefix = [make_text("Error:")] if block.is_error else []
                parts = replace_unreadable(_make_content(block.content, dropped), unreadable)
                chat.add_result(block.tool_use_id, error_prefix + parts)
            else:
                chat.add(message.role, require_readable(_make_parts(block, dropped), unreadable))
    return chat.finish()


def _parse_blocks(content: str | list[Json] | None, dropped: list[str]) -> list[_Block]:
    """Parse the content blocks of known types. Other blocks are dropped: they come from Anthropic's
    own tools, or are encrypted for its models."""
    if not isinstance(content, list):
        return [] if content is None else [_Block("text", content)]
    dropped += [
        f"content.{block.get('type')}"
        for block in content
        if block.get("type") not in _KNOWN_BLOCK_TYPES
    ]
    return [
        convert(block, _Block, "messages")
        for block in content
        if block.get("type") in _KNOWN_BLOCK_TYPES
    ]


def _make_content(
    content: str | list[Json] | None, dropped: list[str], depth: int = 0
) -> list[Json]:
    blocks = _parse_blocks(content, dropped)
    return [part for block in blocks for part in _make_parts(block, dropped, depth)]


def _make_parts(block: _Block, dropped: list[str], depth: int = 0) -> list[Json]:
    """Convert a block into chat content parts. Documents and search results may hold blocks, but
    only one level deep."""
    source = block.source if isinstance(block.source, _Source) else _Source("none")
    if block.type == "text":
        return [make_text(block.text)]
    if block.type == "tool_reference":
        return [make_text(f"The tool {block.tool_name} is available.")]
    if not depth and (block.type == "search_result" or source.type == "content"):
        return _make_content(block.content or source.content, dropped, depth + 1)
    if source.type == "text":
        return [make_text(source.data)]
    if source.type == "base64":
        url = f"data:{source.media_type};base64,{source.data}"
        is_picture = block.type == "image"
        return [make_picture(url) if is_picture else {"type": "file", "file": {"file_data": url}}]
    if source.type == "url" and block.type == "image":
        return [make_picture(source.url)]
    raise explain_unsupported_type(
        "text, or an image or document with its data", block.type, "messages"
    )
