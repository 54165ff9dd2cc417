"""Decides which calls llama.cpp can run together without ending one of them.

A free slot is not enough. By default its slots share one cache, and when that is full, all running
answers fail. Its router makes way for a model by unloading the least recently asked one, even in
the middle of an answer.
"""

from collections.abc import Collection
from dataclasses import dataclass

import httpx

from node.models.dialects import Post, count_tokens
from node.models.nesting import Json, decode_object
from node.models.schemas import ModelOfferRequest, ServedModel
from node.models.usage import read_count
from protocols.calls.metering import TEMPLATE_TOKENS, TokenMeter


@dataclass(frozen=True, slots=True)
class Footprint:
    """A call's model, and the largest share of that model's cache that it may fill, from 0 to 1."""

    model_id: str = ""
    cache_share: float = 0.0


def sum_cache_shares(model_id: str, calls: Collection[Footprint]) -> float:
    return sum(call.cache_share for call in calls if call.model_id == model_id)


async def measure_footprint(
    offer: ModelOfferRequest, model: ServedModel, meter: TokenMeter, request: Json, post: Post
) -> Footprint:
    """Bound a call's use of the cache by its prompt and its longest possible answer."""
    if not model.shares_cache or meter.path == "tokenize":
        return Footprint(model.id)
    outputs = meter.request.bound_outputs() if meter.outputs_max else 0
    if outputs >= model.context:  # also if the context is unknown
        return Footprint(model.id, 1.0)
    copies = meter.request.n or 1
    inputs = meter.bound_inputs(model.context)
    is_large = copies * inputs + outputs > model.context / offer.jobs
    # A router would load the model in order to count.
    if is_large and not offer.loaded_max and _is_text_chat(meter, request):
        inputs = await _count_prompt(request, post) or inputs
    return Footprint(model.id, min(1.0, (copies * inputs + outputs) / model.context))


def _is_text_chat(meter: TokenMeter, request: Json) -> bool:
    """Whether the server can count the prompt. Its count leaves out pictures and sound."""
    if meter.path not in ("chat/completions", "messages"):
        return False
    try:
        contents = [message.get("content") for message in request["messages"]]
        parts = [part for content in contents if isinstance(content, list) for part in content]
        return all(part["type"] == "text" for part in parts)
    except TypeError, LookupError, AttributeError:
        return False  # the server will say what is wrong with the request


async def _count_prompt(request: Json, post: Post) -> int | None:
    try:
        count = read_count(decode_object(await count_tokens(request, post)), "count")
    except httpx.HTTPError:
        return None  # the call itself will report that the server is down
    return count + TEMPLATE_TOKENS if count else None
