"""The models that an agent sells, as it publishes them in its application data.

A buyer passes over a seller that asks for more than it has posted here.
"""

from typing import Annotated

import msgspec

from crdt.directory import Place
from identity import schema
from protocols.calls.rates import RATE_MAX

MODELS = Place("econode", "models")
"""The namespace and the key of the list."""
MODELS_MAX = 64
LIST_BYTES_MAX = 16 * 1024
NAME_PATTERN = r"\A[A-Za-z0-9][A-Za-z0-9._:/@+-]*\Z"
NAME_CHARS_MAX = 128
_Price = Annotated[int, msgspec.Meta(ge=0, le=RATE_MAX)]


class ListedModel(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A model's name, and the credits for a million tokens of its input and of its output."""

    name: Annotated[str, msgspec.Meta(pattern=NAME_PATTERN, max_length=NAME_CHARS_MAX)]
    per_input: _Price
    per_output: _Price


class _ModelList(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    models: Annotated[tuple[ListedModel, ...], msgspec.Meta(max_length=MODELS_MAX)]


def encode_models(models: tuple[ListedModel, ...]) -> bytes:
    return schema.encode(_ModelList(models))


def decode_models(data: bytes) -> tuple[ListedModel, ...]:
    """Raises InvalidBytes."""
    return schema.decode(data, _ModelList, size_max=LIST_BYTES_MAX).models
