"""Rejects a prompt that the model's server would cut silently.

llama.cpp, vLLM and SGLang reject a long prompt by themselves. Ollama does so only on its own API,
so a doubtful prompt is tried there first. For other servers an estimate decides.
"""

from collections.abc import Awaitable, Callable
from typing import Any

import msgspec

from node.models.nesting import Json, decode_object
from node.models.schemas import ServedModel
from node.models.server_errors import explain_error
from protocols.calls.metering import TokenMeter

_OVERESTIMATE_FACTOR = 1.25
"""Plain English has fewer tokens than estimated, by up to this factor."""
_UNDERESTIMATE_FACTOR = 4
"""Digits and unusual scripts can have a token in each byte."""
_OLLAMA_CONTEXT_MIN = 2_048

Post = Callable[[str, Json], Awaitable[tuple[int, bytes]]]


def estimate_prompt(meter: TokenMeter) -> int:
    """The likely tokens of one prompt; 0 if the request generates no text, as for embeddings."""
    if meter.outputs_max:
        return meter.estimate_inputs() // meter.request.count_prompts()
    return 0


def may_fit(tokens: int, context: int) -> bool:
    return not context or tokens <= context * _OVERESTIMATE_FACTOR


def describe_overflow(context: int) -> Json:
    size = f" of {context} tokens" if context else ""
    return {
        "message": f"the prompt exceeds this model's maximum context length{size}",
        "type": "invalid_request_error",
        "code": "context_length_exceeded",
    }


async def check_length(model: ServedModel, meter: TokenMeter, request: Json, post: Post) -> None:
    """Raise CallFailed if the server would cut the prompt."""
    tokens = estimate_prompt(meter)
    fits = None
    if model.engine == "ollama":
        is_short = tokens * _UNDERESTIMATE_FACTOR < (model.context or _OLLAMA_CONTEXT_MIN)
        fits = is_short or await _probe_ollama(request, post)
        if not may_fit(tokens // 2, model.context):  # an old Ollama accepts any trial
            fits = False
    elif model.engine != "unknown":
        fits = True
    if fits is None:
        fits = may_fit(tokens, model.context)
    if not fits:
        raise explain_error(
            400, msgspec.json.encode({"error": describe_overflow(model.context)}), {}
        )


async def _probe_ollama(request: Json, post: Post) -> bool | None:
    """Whether the prompt fits; None if Ollama does not say. It caches what it has read."""
    trial = {"model": request["model"], "stream": False, "truncate": False}
    trial["options"] = {"num_predict": 1}
    if "messages" in request:
        try:
            trial["messages"] = list(map(_convert_message, request["messages"]))
        except TypeError, LookupError, AttributeError, ValueError:
            return None  # the server will say what is wrong with the request
        status, body = await post("../api/chat", trial | {"tools": request.get("tools")})
    else:
        status, body = await post("../api/generate", trial | {"prompt": request.get("prompt")})
    if status == 200:
        return True
    # Ollama's errors have no codes.
    return False if b"context length" in body else None


def _convert_message(message: Any) -> Json:
    content = message.get("content") or ""
    parts: list[Json] = [{"text": content}] if isinstance(content, str) else content
    pictures = (part["image_url"]["url"] for part in parts if "image_url" in part)
    return {
        "role": message["role"],
        "content": "\n\n".join(part["text"] for part in parts if "text" in part),
        "images": [url.partition(",")[2] for url in pictures],
        "thinking": message.get("reasoning") or "",
        "tool_calls": list(map(_convert_tool_call, message.get("tool_calls") or ())),
        "tool_call_id": message.get("tool_call_id") or "",
    }


def _convert_tool_call(call: Any) -> Json:
    arguments = decode_object(call["function"]["arguments"].encode())
    return {"id": call.get("id"), "function": call["function"] | {"arguments": arguments}}
