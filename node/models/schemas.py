"""The offers of `econode serve --openai`, and the list of models."""

from typing import Annotated, Literal

import msgspec

from node.home.config_calls import CACHED_PARTS, JOBS_MAX, NAME_PATTERN, PRICE_IN, PRICE_OUT, Price
from node.schemas.answer import Answer

Ability = Literal["tools", "vision", "audio"]
Engine = Literal["llamacpp", "ollama", "vllm", "sglang", "unknown"]


class ServedModel(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A model's `name` in the network, its `id` at the server, and its `context` length in tokens,
    or 0 if the server does not name it. The other fields are as far as the server tells.
    With `shares_cache`, all running calls together must fit into the context."""

    name: Annotated[str, msgspec.Meta(pattern=NAME_PATTERN, max_length=128)]
    id: Annotated[str, msgspec.Meta(min_length=1, max_length=1_024)]
    context: Annotated[int, msgspec.Meta(ge=0, le=1 << 30)] = 0
    quantization: Annotated[str, msgspec.Meta(pattern="^[A-Za-z0-9_.-]*$", max_length=32)] = ""
    digest: Annotated[str, msgspec.Meta(pattern="^[0-9a-f]*$", max_length=64)] = ""
    abilities: Annotated[tuple[Ability, ...], msgspec.Meta(max_length=8)] | None = None
    engine: Engine = "unknown"
    shares_cache: bool = False


class ModelOfferRequest(Answer, frozen=True, forbid_unknown_fields=True, omit_defaults=True):
    """A request to sell models of the OpenAI-compatible server at `url` for the next five seconds.
    It replaces the earlier offer of that server; without `models` it withdraws it.

    `key` is the server's API key. The prices are credits for a million tokens; cached input costs a
    twentieth of `price_in` unless `price_cached` is given. `jobs` calls run at once. `buyers`: the
    PeerIds of the only accounts that are served; None: all. `loaded_max`: the number of models
    beyond which the server unloads one, even a busy one; 0: it never does.
    """

    url: Annotated[str, msgspec.Meta(pattern=r"^https?://[!-~]+$", max_length=1_024)]
    models: Annotated[tuple[ServedModel, ...], msgspec.Meta(max_length=64)]
    key: Annotated[str, msgspec.Meta(pattern="^[!-~]*$", max_length=4_096)] = ""
    price_in: Price = PRICE_IN
    price_out: Price = PRICE_OUT
    jobs: Annotated[int, msgspec.Meta(ge=1, le=JOBS_MAX)] = 1
    buyers: Annotated[tuple[str, ...], msgspec.Meta(min_length=1, max_length=64)] | None = None
    price_cached: Price | None = None
    loaded_max: Annotated[int, msgspec.Meta(ge=0, le=1 << 30)] = 0

    def get_price_cached(self) -> int:
        if self.price_cached is None:
            return self.price_in // CACHED_PARTS
        return min(self.price_cached, self.price_in)


class ModelOffer(Answer, frozen=True):
    """The state of a server's offer: the calls that are `under_way`, and since it began those that
    were `done` or `failed`, with the tokens that the server counted. `failure` is the latest.
    `left_out` says why some of its models are not offered."""

    under_way: int
    done: int
    failed: int
    tokens_in: int
    tokens_out: int
    failure: str
    left_out: tuple[str, ...] = ()


class ModelSource(Answer, frozen=True):
    """One node's copy of a model, as its server describes it; None where that tells nothing.
    Nobody verifies that. `record` says in words how its answers to this node have been."""

    seller: str
    context_length: int | None
    quantization: str | None
    digest: str | None
    abilities: tuple[str, ...] | None
    record: str = ""


class MemberGrade(Answer, frozen=True):
    """Of a panel's `questions`, a member has `answered` some, and got some `right`. Its vote has
    the `weight`."""

    model: str
    right: int
    answered: int
    questions: int
    weight: float


class Model(Answer, frozen=True):
    """A model that this node can call. `sellers` offer it, this node included. The prices are the
    lowest that they post, in credits for a million tokens. `context_length` is the longest that
    their servers name; `max_model_len` is vLLM's name for it. An alias has its target in
    `alias_of`. A panel has its members in `panel`, and the sum of their prices. Shown alone, it
    also has their `grades` on its known answers."""

    id: str
    object: Literal["model"]
    created: int
    owned_by: str
    sellers: int
    price_in: int
    price_out: int
    price_cached: int = 0
    context_length: int | None = None
    max_model_len: int | None = None
    sources: tuple[ModelSource, ...] = ()
    alias_of: str | None = None
    panel: tuple[str, ...] = ()
    grades: tuple[MemberGrade, ...] = ()


class Models(Answer, frozen=True):
    """The models that this node can call, in the form of the OpenAI API."""

    object: Literal["list"]
    data: tuple[Model, ...]


class AnthropicModel(Answer, frozen=True):
    """A model that this node can call, in the form of Anthropic's API."""

    id: str
    type: Literal["model"]
    display_name: str
    created_at: str
    max_input_tokens: int | None


class AnthropicModels(Answer, frozen=True):
    """The models that this node can call, in the form of Anthropic's API. They fit one page."""

    data: tuple[AnthropicModel, ...]
    has_more: bool
    first_id: str | None
    last_id: str | None
