"""The unit in which two results of a command are compared."""

from collections.abc import Collection
from dataclasses import dataclass, field
from typing import NamedTuple

from econode.functions.results.differences import Address
from econode.values.closeness import FLOAT32_TOLERANCE

TOLERANCE = FLOAT32_TOLERANCE
"""Text does not show whether a number was computed in float32, as most losses and scores are."""
PARTS_MAX = 100_000
"""A file in which more parts differ is one part."""
LENGTH = "number of lines"
"""Ends the address of a text's length. The rest of that address is the text's."""


class DifferingPart(NamedTuple):
    """A part that differs between two results. Its texts may be a stranger's.

    `name` says where it is, and `example` shows both versions if they are short. `weight` is about
    the number of values in it. Nobody is blamed for a part that `looks_like_time`, or that differs
    so little that it `is_slight`. A part `is_incidental` if it may be excused without having
    varied: a timing or a date in a log or in a file's name, or an archive's packaging. `alias` is
    its address in a comparison of texts whose lengths differ.
    """

    name: str
    example: str = ""
    weight: int = 1
    looks_like_time: bool = False
    is_incidental: bool = False
    is_slight: bool = False
    alias: Address = ()

    def move_into(self, outer: Address) -> "DifferingPart":
        """This part, as seen from the result or the archive that has its file at `outer`."""
        return self._replace(alias=(*outer, *self.alias)) if self.alias else self


Parts = dict[Address, DifferingPart]


@dataclass
class PartsComparison:
    """The parts that differ, by address, and the weight of the data that is equal.

    Words without digits weigh nothing, but a whole equal line sets `has_equal_text`.
    """

    parts: Parts = field(default_factory=dict)
    equal_weight: int = 0
    has_equal_text: bool = False

    def add(self, outer: Address, inner: "PartsComparison") -> None:
        self.parts |= {(*outer, *x): part.move_into(outer) for x, part in inner.parts.items()}
        self.count_equal(inner.equal_weight)
        self.has_equal_text |= inner.has_equal_text

    def count_equal(self, weight: int) -> None:
        self.equal_weight += weight

    def note_equal_line(self, line: bytes) -> None:
        self.has_equal_text |= bool(line.strip())


def list_addresses(parts: Parts) -> set[Address]:
    """The addresses and the aliases of some parts."""
    return {*parts, *(part.alias for part in parts.values() if part.alias)}


def select_covered(parts: Parts, addresses: Collection[Address]) -> Parts:
    """The parts that lie at or within one of the `addresses`."""

    def is_covered(address: Address) -> bool:
        return any(address[:length] in addresses for length in range(1, len(address) + 1))

    return {x: part for x, part in parts.items() if is_covered(x) or is_covered(part.alias)}


def drop_covered(parts: Parts, addresses: Collection[Address]) -> Parts:
    """The parts that lie outside all the `addresses`."""
    covered = select_covered(parts, addresses)
    return {address: part for address, part in parts.items() if address not in covered}
