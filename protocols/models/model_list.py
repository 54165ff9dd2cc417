"""Encodes the list of models that a seller offers, which it publishes in its application data.

A buyer skips a seller that asks for more than it has posted here.
"""

from typing import Annotated

import msgspec

from crdt.directory import DataAddress
from identity import schema
from protocols.calls.metering import CONTEXT_MAX
from protocols.calls.rates import RATE_MAX

MODELS = DataAddress("econode", "models")
"""The namespace and the key of the list."""
DETAILS = DataAddress("econode", "model-details")
"""Where the `ModelDetails` are published."""
TRAITS = DataAddress("econode", "model-traits")
MODELS_MAX = WITHDRAWN_MAX = 64
LIST_BYTES_MAX = 16 * 1024
NAME_PATTERN = r"\A[A-Za-z0-9][A-Za-z0-9._:/@+-]*\Z"
NAME_CHARS_MAX = 128
_Price = Annotated[int, msgspec.Meta(ge=0, le=RATE_MAX)]
_Name = Annotated[str, msgspec.Meta(pattern=NAME_PATTERN, max_length=NAME_CHARS_MAX)]


class ListedModel(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A model's name, and the credits for a million tokens of its input and of its output."""

    name: _Name
    per_input: _Price
    per_output: _Price


class _ModelList(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    models: Annotated[tuple[ListedModel, ...], msgspec.Meta(max_length=MODELS_MAX)]


class ModelDetails(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A model's context length (0 if unknown), and its price in credits for a million cached input
    tokens. `withdrawn_ms` is when the seller stopped offering it, or 0 while it is offered.
    """

    name: _Name
    context: Annotated[int, msgspec.Meta(ge=0, le=CONTEXT_MAX)]
    per_cached: _Price
    withdrawn_ms: schema.TimeMs


class _DetailsList(msgspec.Struct, frozen=True):
    models: Annotated[tuple[ModelDetails, ...], msgspec.Meta(max_length=MODELS_MAX + WITHDRAWN_MAX)]


_Word = Annotated[str, msgspec.Meta(pattern=r"\A[A-Za-z0-9_.-]*\Z", max_length=32)]


class ModelTraits(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """What a seller's server says about a model. Texts are empty and `abilities` is None where it
    says nothing. A seller that lists a model here rejects prompts that its server would cut."""

    name: _Name
    quantization: _Word
    digest: Annotated[str, msgspec.Meta(pattern=r"\A[0-9a-f]*\Z", max_length=64)]
    abilities: Annotated[tuple[_Word, ...], msgspec.Meta(max_length=8)] | None


class _TraitsList(msgspec.Struct, frozen=True):
    models: Annotated[tuple[ModelTraits, ...], msgspec.Meta(max_length=MODELS_MAX)]


def encode_traits(models: tuple[ModelTraits, ...]) -> bytes:
    """Encode the list, dropping its last models if it would be too long."""
    while len(data := schema.encode(_TraitsList(models))) > LIST_BYTES_MAX:
        models = models[:-1]
    return data


def decode_traits(data: bytes) -> tuple[ModelTraits, ...]:
    """Decode a seller's published model traits. Raises InvalidBytes."""
    return schema.decode(data, _TraitsList, size_max=LIST_BYTES_MAX).models


def encode_details(models: tuple[ModelDetails, ...]) -> bytes:
    """Encode the list, dropping its last models (the withdrawn ones) if it would be too long."""
    while len(data := schema.encode(_DetailsList(models))) > LIST_BYTES_MAX:
        models = models[:-1]
    return data


def decode_details(data: bytes) -> tuple[ModelDetails, ...]:
    """Decode a seller's published model details. Raises InvalidBytes."""
    return schema.decode(data, _DetailsList, size_max=LIST_BYTES_MAX).models


def encode_models(models: tuple[ListedModel, ...]) -> bytes:
    return schema.encode(_ModelList(models))


def decode_models(data: bytes) -> tuple[ListedModel, ...]:
    """Decode a seller's published model list. Raises InvalidBytes."""
    return schema.decode(data, _ModelList, size_max=LIST_BYTES_MAX).models
