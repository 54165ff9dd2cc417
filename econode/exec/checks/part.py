"""The unit in which two results of a command are compared."""

from collections.abc import Collection, Mapping
from dataclasses import dataclass, field
from typing import NamedTuple

from econode.pool.results.differences import Address
from econode.values.closeness import FLOAT32_TOLERANCE

TOLERANCE = FLOAT32_TOLERANCE
"""Text does not show whether a number was computed in float32, as most losses and scores are."""
PARTS_MAX = 100_000
"""A file in which more parts differ is one part."""


class Part(NamedTuple):
    """A part that differs between two results. Its texts may be a stranger's.

    `name` says where it is, and `example` shows both versions if they are short. `weight` is about
    the number of values in it. It `is_incidental` if it looks like a date or a timing, or is an
    archive's packaging. It `is_slight` if it differs too little to hold against anybody.
    """

    name: str
    example: str = ""
    weight: int = 1
    is_incidental: bool = False
    is_slight: bool = False


@dataclass
class Comparison:
    """The parts that differ, by address, and the weight of the data that is equal."""

    parts: dict[Address, Part] = field(default_factory=dict)
    equal_weight: int = 0

    def add(self, parts: Mapping[Address, Part], equal_weight: int) -> None:
        self.parts.update(parts)
        self.count_equal(equal_weight)

    def count_equal(self, weight: int) -> None:
        self.equal_weight += weight


def is_covered(address: Address, others: Collection[Address]) -> bool:
    """Whether an address is one of the `others`, or lies within one."""
    return any(address[:length] in others for length in range(1, len(address) + 1))
