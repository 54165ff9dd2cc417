"""Facts of every kind, made from the structs themselves: a new kind is tried by existing."""

import itertools
from functools import cache
from typing import get_args

import msgspec

from crdt.facts import AnyFact, Fact
from devnet.vectors.fixtures.sample import Size, ValueSampler
from identity import schema

KINDS = get_args(AnyFact)
ITEMS_MAX = 64
"""Items of a full list, where the bound is higher or there is none."""
SIZES: tuple[Size, ...] = ("least", "usual", "most")


class Extremes(ValueSampler):
    """`least` gives None, empty lists and the lowest numbers; `most` the longest texts, full lists
    and the highest numbers."""

    def _make(self, kind, size):
        if isinstance(kind, msgspec.inspect.BytesType) and kind.min_length == 1:
            return bytes(self._choose_size(kind, size, 1))  # places of lots: there is always one
        return super()._make(kind, size)

    def _make_struct(self, info, size):
        """With `most`, what may be left out is there, too."""
        made = super()._make_struct(info, size)
        if size == "most" and isinstance(made, dict):
            left = (field for field in info.fields if field.encode_name not in made)
            made |= {field.encode_name: self._make(field.type, size) for field in left}
        return made

    def _choose_size(self, kind, size, usual_max):
        if size != "most":
            return super()._choose_size(kind, size, usual_max)
        high = kind.max_length
        if isinstance(kind, msgspec.inspect.VarTupleType):
            return min(ITEMS_MAX if high is None else high, ITEMS_MAX)
        return usual_max if high is None else high


@cache
def make_facts(kind: type[Fact]) -> tuple[Fact, ...]:
    """One fact of each size, and with each field alone at its other end. They move nothing, since
    no moves would follow from what was there."""
    plain = {size: Extremes(kind.__name__).make(kind, size) for size in SIZES}
    for each in plain.values():
        each["moves"] = []
    made = list(plain.values())
    for one, other in itertools.permutations(("least", "most")):
        made += [plain[one] | {field: value} for field, value in plain[other].items()]
    return tuple(schema.convert(each, kind) for each in made)
