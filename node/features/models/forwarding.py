"""Makes a buyer's request safe for the seller's server: known fields, no addresses to fetch, and
the limit that was paid for."""

from typing import Any

import msgspec

from node.features.calls.wares import CallFailed
from protocols.calls.metering import OUTPUT_TOKENS_USUAL, TokenMeter

_PASSED = frozenset(
    {
        *("messages", "prompt", "input", "suffix", "echo", "stream", "n", "stop", "seed"),
        *("tools", "tool_choice", "parallel_tool_calls", "response_format", "verbosity"),
        *("temperature", "top_p", "top_k", "min_p", "typical_p", "logit_bias", "ignore_eos"),
        *("frequency_penalty", "presence_penalty", "repeat_penalty", "repetition_penalty"),
        *("logprobs", "top_logprobs", "dimensions", "encoding_format", "min_tokens"),
        *("reasoning", "reasoning_effort", "reasoning_format", "chat_template_kwargs", "think"),
        *("grammar", "json_schema", "structured_outputs", "cache_prompt"),
        *("guided_json", "guided_regex", "guided_choice", "guided_grammar"),
    }
)
"""Others could load adapters, run templates, or lift the limit on output."""
_LEFT_OUT = frozenset(
    {
        *("model", "max_tokens", "max_completion_tokens", "stream_options", "best_of"),
        *("user", "metadata", "store", "service_tier", "safety_identifier", "prediction"),
        *("prompt_cache_key", "prompt_cache_retention", "keep_alive"),
    }
)
"""The seller sets these itself, or they only concern a provider's own records and costs."""


def make_request(meter: TokenMeter, model: str) -> dict[str, Any]:
    """The request is decoded and encoded again, so that the server cannot read other limits in it
    than the meter did. Raises CallFailed."""
    try:
        given: dict[str, Any] = msgspec.json.decode(meter.body)
    except (ValueError, RecursionError) as error:
        raise CallFailed("rejected", f"the request is not valid JSON: {error}") from None
    request = {key: x for key, x in given.items() if x is not None and key not in _LEFT_OUT}
    unknown = sorted(request.keys() - _PASSED)
    if isinstance(variables := request.get("chat_template_kwargs"), dict):
        unknown += sorted(variables.keys() & {"chat_template", "tokenize"})
    if unknown:
        detail = f"a seller does not pass on the field {unknown[0][:64]!r}; leave it out"
        raise CallFailed("rejected", detail)
    _check_addresses(request)
    if meter.outputs_max:
        request["max_tokens"] = meter.asked.get_limit() or OUTPUT_TOKENS_USUAL
    if meter.is_streamed:
        request["stream_options"] = {"include_usage": True}
    return request | {"model": model}


def _check_addresses(request: dict[str, Any]) -> None:
    """Raise CallFailed if the server would fetch something: it may reach the seller's network."""
    waiting: list[Any] = [request.get("messages"), request.get("input"), request.get("prompt")]
    while waiting:
        found = waiting.pop()
        if isinstance(found, list):
            waiting += [each for each in found if isinstance(each, list | dict)]
        elif isinstance(found, dict):
            for key, value in found.items():
                is_address = isinstance(value, str) and f"_{key.casefold()}".endswith("_url")
                if is_address and not value.startswith("data:"):
                    detail = f"expected a data: URL in `{key}`; a seller fetches no addresses"
                    raise CallFailed("rejected", detail)
                waiting.append(value)
