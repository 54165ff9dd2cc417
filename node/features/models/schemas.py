"""The offers of `econode serve --openai`, and the list of models."""

from typing import Annotated, Literal

import msgspec

from node.schemas.answer import Answer

PRICE_IN, PRICE_OUT = 1_000, 4_000
"""Credits for a million tokens, unless the seller names others."""
JOBS_MAX = 256
NAME_PATTERN = r"^[A-Za-z0-9][A-Za-z0-9._:/@+-]{0,127}$"
_Price = Annotated[int, msgspec.Meta(ge=0, le=10**12)]


class ServedModel(Answer, frozen=True, forbid_unknown_fields=True):
    """A model's `name` in the network, and its `id` at the server."""

    name: Annotated[str, msgspec.Meta(pattern=NAME_PATTERN, max_length=128)]
    id: Annotated[str, msgspec.Meta(min_length=1, max_length=1_024)]


class ModelOfferRequest(Answer, frozen=True, forbid_unknown_fields=True):
    """A request to sell models of the OpenAI-compatible server at `url` for the next five seconds.
    It replaces the earlier offer of that server; without `models` it withdraws it.

    `key` is the server's API key. The prices are credits for a million tokens. `jobs` calls run at
    once. `buyers`: the PeerIds of the only accounts that are served; None: all.
    """

    url: Annotated[str, msgspec.Meta(pattern=r"^https?://[!-~]+$", max_length=1_024)]
    models: Annotated[tuple[ServedModel, ...], msgspec.Meta(max_length=64)]
    key: Annotated[str, msgspec.Meta(pattern="^[!-~]*$", max_length=4_096)] = ""
    price_in: _Price = PRICE_IN
    price_out: _Price = PRICE_OUT
    jobs: Annotated[int, msgspec.Meta(ge=1, le=JOBS_MAX)] = 1
    buyers: Annotated[tuple[str, ...], msgspec.Meta(min_length=1, max_length=64)] | None = None


class ModelOffer(Answer, frozen=True):
    """The state of a server's offer: the calls that are `under_way`, and since it began those that
    were `done` or `failed`, with the tokens that the server counted. `failure` is the latest."""

    under_way: int
    done: int
    failed: int
    tokens_in: int
    tokens_out: int
    failure: str


class Model(Answer, frozen=True):
    """A model that this node can call. `sellers` offer it, this node included. The prices are the
    lowest that they post, in credits for a million tokens."""

    id: str
    object: Literal["model"]
    created: int
    owned_by: str
    sellers: int
    price_in: int
    price_out: int


class Models(Answer, frozen=True):
    """The models that this node can call, in the form of the OpenAI API."""

    object: Literal["list"]
    data: tuple[Model, ...]
