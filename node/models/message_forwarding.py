"""Prepares a request of Anthropic's API for a seller's server: in that API if the server has it,
and else as a chat in the server's dialect."""

import httpx
import msgspec
import trio

from node.calls.products import CallFailed
from node.models.attachments import list_unreadable
from node.models.dialects import Post
from node.models.forwarding import make_request
from node.models.message_requests import (
    simplify_blocks,
    simplify_system,
    translate_message,
)
from node.models.nesting import Json, decode_object
from node.models.schemas import ServedModel
from node.problem import Problem
from protocols.calls.metering import TokenMeter

_SHARED_FIELDS = ("model", "max_tokens", "stream", "temperature", "top_p", "top_k")
"""The fields that a chat and a message have in common."""
_FORWARDED_FIELDS = frozenset(
    {
        *_SHARED_FIELDS,
        "messages",
        "system",
        "stop_sequences",
        "thinking",
        "tools",
        "tool_choice",
        "output_config",
    }
)
_REJECTING_STATUSES = (400, 422, 500)
_CACHE_SECONDS = 60.0


class MessageRoute:
    """Finds out whether a server has the route `messages`, which its older versions lack."""

    def __init__(self) -> None:
        self._exists = False
        self._known_until = float("-inf")

    async def exists(self, post: Post) -> bool:
        if trio.current_time() > self._known_until:
            try:
                status, _ = await post("messages", {})  # an empty request runs no model
            except httpx.HTTPError:  # if the server is down, the chat will report that
                return False
            self._exists = status in _REJECTING_STATUSES
            self._known_until = trio.current_time() + _CACHE_SECONDS
        return self._exists


def make_chat_request(meter: TokenMeter, model: ServedModel) -> Json:
    """Check a message request, and translate it for this model's server. Raises CallFailed."""
    unreadable = list_unreadable(model)
    try:
        fields = decode_object(meter.body)
        chat = make_request(meter, model.id, translate_message(fields, unreadable).body)
    except ValueError as error:
        raise CallFailed("rejected", f"the request is not valid JSON: {error}") from None
    except Problem as problem:
        raise CallFailed("rejected", problem.detail) from None
    if model.engine in ("ollama", "vllm"):
        for message in chat["messages"]:
            if "reasoning_content" in message:
                message["reasoning"] = message["reasoning_content"]
    if model.engine == "ollama" and _disables_thinking(fields):
        chat.setdefault("reasoning_effort", "none")
    return chat


def make_messages_request(meter: TokenMeter, model: ServedModel, chat: Json) -> Json | None:
    """The request for the server's own route; None if that would lose something that a chat keeps.
    `chat` is the result of `make_chat_request`, and has the limit on output that is paid for."""
    # Another server may be a proxy, which would answer the probe without having the route.
    if model.engine not in ("llamacpp", "ollama"):
        return None
    fields = {
        key: value for key, value in msgspec.json.decode(meter.body).items() if value is not None
    }
    if fields.keys() - _FORWARDED_FIELDS or "max_tokens" not in chat or "response_format" in chat:
        return None
    messages = [_simplify_message(message) for message in fields["messages"]]
    # Many chat templates reject a system message in the middle of a conversation.
    if any(message["role"] == "system" for message in messages):
        return None
    if model.engine == "llamacpp" and _needs_chat_at_llamacpp(model, messages, chat):
        return None
    request = {key: chat.get(key) for key in _SHARED_FIELDS}
    request["messages"] = messages
    request["system"] = simplify_system(fields)
    request["stop_sequences"] = chat.get("stop")
    request["thinking"] = _pick_keys(fields.get("thinking"), "type", "budget_tokens")
    if "tools" in chat:
        # A tool never has a `type`: Ollama would run a web search on its owner's account.
        request["tools"] = [_make_tool(tool["function"]) for tool in chat["tools"]]
        choice = fields.get("tool_choice")
        request["tool_choice"] = _pick_keys(choice, "type", "name", "disable_parallel_tool_use")
    return {key: value for key, value in request.items() if value is not None}


def _needs_chat_at_llamacpp(model: ServedModel, messages: list[Json], chat: Json) -> bool:
    """Whether the request turns something off, or has a tool's picture that the model can see.
    llama.cpp's own route would ignore either."""
    thinks = chat.get("chat_template_kwargs", {}).get("enable_thinking", True)
    if not thinks or chat.get("tool_choice") == "none" or "parallel_tool_calls" in chat:
        return True
    results = (
        result
        for message in messages
        for block in _list_blocks(message)
        for result in _list_blocks(block)
    )
    return "vision" in (model.abilities or ()) and any(
        result["type"] == "image" for result in results
    )


def _list_blocks(holder: Json) -> list[Json]:
    content = holder.get("content")
    return content if isinstance(content, list) else []


def _disables_thinking(fields: Json) -> bool:
    return bool((fields.get("thinking") or {}).get("type") == "disabled")


def _simplify_message(message: Json) -> Json:
    content = message["content"]
    simple = simplify_blocks(content) if isinstance(content, list) else content
    return {"role": message["role"], "content": simple}


def _make_tool(function: Json) -> Json:
    return {
        "name": function["name"],
        "description": function["description"],
        "input_schema": function["parameters"],
    }


def _pick_keys(fields: Json | None, *keys: str) -> Json | None:
    return fields and {key: fields[key] for key in keys if key in fields}
