"""Builds an OpenAI chat request from a conversation in another API's format.

The messages are arranged so that every model's chat template accepts them: there is at most one
system message, at the start, and no role has two turns in a row.
"""

from typing import NamedTuple

import msgspec

from node.models.nesting import Json
from node.problem import Problem


class ChatTranslation(NamedTuple):
    """A request translated into a chat's JSON, with the names of the dropped fields and tools."""

    body: bytes
    dropped: list[str]


class Chat:
    """Collects the messages of a chat, and merges consecutive ones of the same role. Each `content`
    is a list of content parts in OpenAI's chat format."""

    def __init__(self) -> None:
        self._messages: list[Json] = []
        self._media: list[Json] = []
        """Pictures and files that tools have returned. Model servers accept these only in a user's
        message, so they are sent in one after the tools' results.
        """

    def add(self, role: str, content: list[Json]) -> None:
        if role == "system" and self._messages and self._messages[-1]["role"] != "system":
            role = "user"
        if content or role != "system":
            self._ensure_last_message(role)["content"] += content

    def add_reasoning(self, text: str) -> None:
        """Add the assistant's earlier reasoning, which models need between their tool calls."""
        if text:
            self._ensure_last_message("assistant").setdefault("reasoning_content", []).append(text)

    def add_call(self, call_id: str, name: str, arguments: str) -> None:
        function = {"name": name, "arguments": arguments or "{}"}
        call = {"id": call_id, "type": "function", "function": function}
        self._ensure_last_message("assistant").setdefault("tool_calls", []).append(call)

    def add_result(self, call_id: str, content: list[Json]) -> None:
        texts = [part for part in content if part["type"] == "text"]
        self._messages.append({"role": "tool", "tool_call_id": call_id, "content": texts})
        self._media += [part for part in content if part["type"] != "text"]

    def finish(self) -> list[Json]:
        self._flush_media()
        for message in self._messages:
            if all(part["type"] == "text" for part in message["content"]):
                message["content"] = "\n".join(part["text"] for part in message["content"])
            if "reasoning_content" in message:
                message["reasoning_content"] = "\n".join(message["reasoning_content"])
        return self._messages

    def _ensure_last_message(self, role: str) -> Json:
        self._flush_media()
        if not self._messages or self._messages[-1]["role"] != role:
            self._messages.append({"role": role, "content": []})
        return self._messages[-1]

    def _flush_media(self) -> None:
        if self._media:
            self._messages.append({"role": "user", "content": self._media})
            self._media = []


def make_text(text: str) -> Json:
    return {"type": "text", "text": text}


def make_picture(url: str) -> Json:
    return {"type": "image_url", "image_url": {"url": url}}


def make_tool(name: str, description: str | None, parameters: Json | None) -> Json:
    function = {"name": name, "description": description or ""}
    schema = parameters or {"type": "object", "properties": {}}
    return {"type": "function", "function": function | {"parameters": schema}}


def force_tool(tools: list[Json], name: str) -> tuple[list[Json], str]:
    """The `tools` and `tool_choice` that force the model to call this tool. Only that tool is
    listed, because llama.cpp ignores a `tool_choice` that names one. Raises Problem."""
    chosen = [tool for tool in tools if tool["function"]["name"] == name]
    if not chosen:
        detail = f"`tool_choice` names {name[:64]!r}, which is not among the `tools`"
        raise Problem("invalid-request", detail, where="tool_choice")
    return chosen, "required"


def encode_chat(chat: Json) -> bytes:
    """Encode a chat request without its null fields. Without tools, the tool options are dropped
    too, since servers reject them."""
    skipped = () if chat.get("tools") else ("tools", "tool_choice", "parallel_tool_calls")
    return msgspec.json.encode(
        {key: value for key, value in chat.items() if value is not None and key not in skipped}
    )


def convert[T](value: object, kind: type[T], where: str = "") -> T:
    """Convert a request, or its field `where`, to the type `kind`. Raises Problem."""
    try:
        return msgspec.convert(value, kind)
    except (msgspec.ValidationError, RecursionError) as error:
        detail = f"the request's body is invalid: {error}"
        raise Problem("invalid-request", detail, where=where) from None


def explain_unsupported_type(expected: str, actual: object, where: str) -> Problem:
    detail = f"expected the type {expected} in `{where}`, got {str(actual)[:64]!r}"
    return Problem("invalid-request", detail, where=where, remedy="sellers run only the model")
