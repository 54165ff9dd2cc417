"""Decides which fields of a request reach a seller's server.

Known harmless fields pass as they are, and unknown ones are dropped. A request is rejected only if
it asks the server to load a file, to fetch an address or to exceed the limit on output tokens.

A seller passes buyers' requests on to its own OpenAI-compatible model server. A request's
`TokenMeter` holds its body, and the most tokens that the buyer pays for.
"""

import re
from collections.abc import Collection, Mapping
from typing import Any

import msgspec

from node.calls.products import CallFailed
from node.models.attachments import list_unreadable, screen_chat
from node.models.nesting import Json, decode_object
from node.models.schemas import ServedModel
from node.problem import Problem
from protocols.calls.metering import TokenMeter, decode_request

_FIELDS = msgspec.json.Decoder(dict[str, msgspec.Raw])
_LIMIT_FIELDS = ("max_tokens", "max_completion_tokens")
_VENDOR_LIMIT_FIELDS = ("n_predict", "num_predict", "max_new_tokens")
"""Some servers' own names for the output limit. On those servers they override `max_tokens`."""
_OPENAI_FIELDS = """
    model messages prompt input suffix echo stream stream_options n stop seed user
    tools tool_choice parallel_tool_calls functions function_call response_format modalities
    temperature top_p frequency_penalty presence_penalty logit_bias logprobs top_logprobs
    reasoning_effort verbosity prediction prompt_cache_key safety_identifier
    dimensions encoding_format
"""
_SAMPLER_FIELDS = """
    top_k top_a min_p typical_p typical tfs_z top_n_sigma samplers min_keep n_probs
    repeat_penalty repetition_penalty repeat_last_n penalize_nl dynatemp_range dynatemp_exponent
    mirostat mirostat_tau mirostat_eta xtc_probability xtc_threshold adaptive_target adaptive_decay
    dry_multiplier dry_base dry_allowed_length dry_penalty_last_n dry_sequence_breakers
    ignore_eos min_tokens stop_token_ids stop_regex bad_words allowed_token_ids no_stop_trim
    include_stop_str_in_output post_sampling_probs
"""
_FORMAT_FIELDS = """
    grammar json_schema structured_outputs regex ebnf
    guided_json guided_regex guided_choice guided_grammar guided_whitespace_pattern
    reasoning reasoning_format think thinking enable_thinking include_reasoning separate_reasoning
    stream_reasoning thinking_token_budget thinking_budget_tokens chat_template_kwargs
    add_generation_prompt continue_final_message add_special_tokens parse_tool_calls
    skip_special_tokens spaces_between_special_tokens return_tokens_as_token_ids return_token_ids
"""
_PROMPT_FIELDS = """
    cache_prompt cache_salt n_keep num_keep num_ctx truncate_prompt_tokens truncate
    timings_per_token return_progress embd_normalize normalize
    query documents top_n return_documents
"""
_HARMLESS = frozenset(
    [
        *(_OPENAI_FIELDS + _SAMPLER_FIELDS + _FORMAT_FIELDS + _PROMPT_FIELDS).split(),
        *_LIMIT_FIELDS,
        *_VENDOR_LIMIT_FIELDS,
    ]
)
_CODE_LOADING_FIELDS = frozenset(
    {
        *("lora", "lora_path", "lora_request", "chat_template", "kv_transfer_params"),
        *("logits_processors", "custom_logit_processor"),
    }
)
"""Fields that make a server load files or code. They are rejected, not dropped, because dropping
one would silently change the answer."""
_MEDIA_KEYS = ("image", "audio", "video")
_BASE64_KEYS = ("data", "file_data")
_ADDRESS = re.compile(r"\s*[a-z]{1,16}://", re.IGNORECASE)


def drop_unknown(body: bytes, known: Collection[str] = ()) -> tuple[bytes, list[str]]:
    """Remove the unknown fields from a buyer's request; returns the request and their names. Fields
    that a seller rejects are kept, so that the buyer gets the error, and so are those that are
    `known` to the request's own API. Raises InvalidBytes."""
    fields: dict[str, msgspec.Raw] = decode_request(_FIELDS, body)
    unknown = sorted(fields.keys() - _HARMLESS - _CODE_LOADING_FIELDS - set(known))
    if not unknown:
        return body, []
    dropped = {key: fields.pop(key) for key in unknown}
    return msgspec.json.encode(fields), [key for key in unknown if bytes(dropped[key]) != b"null"]


def make_request(meter: TokenMeter, model: str, translation: bytes | None = None) -> Json:
    """Build the request to send to the seller's model server, from the meter's body or from its
    `translation` into a chat. Raises CallFailed.

    The buyer's JSON is decoded, and later encoded again. Passed on as it is, an ambiguous request
    could show a low token limit to the meter, which prices the call, and a higher one to the
    server.
    """
    try:
        fields = decode_object(translation or meter.body)
    except ValueError as error:
        raise CallFailed("rejected", f"the request is not valid JSON: {error}") from None
    _check_loading(fields)
    request = {key: value for key, value in fields.items() if key in _HARMLESS}
    _check_addresses(request)
    _apply_limit(request, meter)
    request.pop("stream_options", None)
    if meter.is_streamed:
        ask_for_stream(request)
    elif request.get("stream"):  # only completions are streamed
        del request["stream"]
    return request | {"model": model}


def make_openai_request(meter: TokenMeter, model: ServedModel) -> Json:
    """Like `make_request`, for a request in OpenAI's format. Raises CallFailed."""
    request = make_request(meter, model.id)
    try:
        screen_chat(request, list_unreadable(model))
    except Problem as problem:
        raise CallFailed("rejected", problem.detail) from None
    return request


def ask_for_stream(request: Json) -> None:
    """Change a request so that the server streams its answer, and reports the token usage that the
    bill needs.
    """
    request |= {"stream": True, "stream_options": {"include_usage": True}}


def _check_loading(fields: Mapping[str, Any]) -> None:
    forbidden = sorted(key for key in _CODE_LOADING_FIELDS if fields.get(key))
    if isinstance(variables := fields.get("chat_template_kwargs"), dict):
        forbidden += sorted(variables.keys() & {"chat_template", "tokenize"})
    if forbidden:
        detail = f"the field {forbidden[0]!r} would load files or code at the seller; leave it out"
        raise CallFailed("rejected", detail)


def _apply_limit(request: Json, meter: TokenMeter) -> None:
    """Lower the request's output limit to the tokens that are paid for. A request without a limit
    gets none, because any limit would override the server owner's default."""
    requested_limit = meter.request.get_limit()
    for key in _VENDOR_LIMIT_FIELDS:
        value = request.get(key)
        is_within = type(value) is int and value <= (requested_limit or 0)
        if value is not None and not is_within:
            detail = f"the field {key!r} would lift the limit on output; use max_tokens"
            raise CallFailed("rejected", detail)
    paid_limit = meter.outputs_max // meter.request.count_choices()
    for key in (*_LIMIT_FIELDS, *_VENDOR_LIMIT_FIELDS):
        if (value := request.get(key)) is None:
            continue
        if requested_limit is None or not paid_limit:  # a value of -1 would lift the limit
            del request[key]
        else:
            request[key] = min(value if value > 0 else requested_limit, paid_limit)


def _check_addresses(request: Json) -> None:
    """Raise CallFailed if the request names a URL to fetch: the server could reach the seller's
    private network."""
    stack = [request.get(key) for key in ("messages", "input", "prompt", "query", "documents")]
    while stack:
        element = stack.pop()
        if isinstance(element, list):
            stack += [child for child in element if isinstance(child, list | dict)]
        elif isinstance(element, dict):
            for key, value in element.items():
                if isinstance(value, str) and _is_address(key.casefold(), value):
                    detail = f"expected a data: URL in `{key}`; a seller fetches no addresses"
                    raise CallFailed("rejected", detail)
                stack.append(value)


def _is_address(key: str, value: str) -> bool:
    if key == "url" or key.endswith("_url") or key in _MEDIA_KEYS:
        return not value.startswith("data:")
    return key in _BASE64_KEYS and _ADDRESS.match(value) is not None
