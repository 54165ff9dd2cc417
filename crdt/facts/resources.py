"""A task's needs, the resources of a seller's machine, and the buyers that a seller serves.

These structs are parts of tasks' terms and of sellers' offers in a committee's log. An agent is a
seller, and a capability is a kind of task. A seller may limit a capability to a list of buyers;
`Served` is one entry of that list.
"""

from typing import Annotated, NamedTuple

import msgspec

from crdt.moves import Mentioned
from identity.schema import Amount, Digest

LABELS_MAX = 16
AVOIDED_MAX = 16
SERVED_MAX = 256
CORES_MAX = 65_536
GPUS_MAX = 1_024
LABEL_PATTERN = r"^[a-z0-9][a-z0-9._-]{0,31}$"

Labels = Annotated[
    tuple[Annotated[str, msgspec.Meta(pattern=LABEL_PATTERN, max_length=32)], ...],
    msgspec.Meta(max_length=LABELS_MAX),
]
_Cores = Annotated[int, msgspec.Meta(ge=0, le=CORES_MAX)]
_Gpus = Annotated[int, msgspec.Meta(ge=0, le=GPUS_MAX)]
Avoided = Annotated[tuple[Mentioned, ...], msgspec.Meta(min_length=1, max_length=AVOIDED_MAX)]


class Amounts(NamedTuple):
    """Amounts of a machine's resources. Records store them as an array in this order."""

    memory_bytes: int
    cores: int
    gpus: int


class Needs(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The memory, cores and GPUs that one run of a task takes, and the labels that its machine must
    have."""

    memory_bytes: Amount = 0
    cores: _Cores = 0
    gpus: _Gpus = 0
    labels: Labels = ()

    @property
    def amounts(self) -> Amounts:
        return Amounts(self.memory_bytes, self.cores, self.gpus)


class Resources(msgspec.Struct, frozen=True, forbid_unknown_fields=True):
    """The machine of an agent, as its owner states it. One run may take `memory_bytes`, and all
    runs together `memory_total_bytes`."""

    memory_bytes: Amount = 0
    memory_total_bytes: Amount = 0
    cores: _Cores = 0
    gpus: _Gpus = 0
    labels: Labels = ()

    @property
    def amounts(self) -> Amounts:
        """The memory, cores and GPUs that all runs may take together."""
        return Amounts(max(self.memory_bytes, self.memory_total_bytes), self.cores, self.gpus)

    def meets(self, needs: Needs) -> bool:
        """Whether the idle machine could run a task with these needs."""
        return (
            needs.memory_bytes <= self.memory_bytes
            and needs.cores <= self.cores
            and needs.gpus <= self.gpus
            and all(label in self.labels for label in needs.labels)
        )


class Served(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """Allows `buyer` to use a seller's `capability`. If a seller lists any buyers for a capability,
    it runs and checks such tasks only for them.
    """

    capability: Digest
    buyer: Mentioned


ServedList = Annotated[tuple[Served, ...], msgspec.Meta(min_length=1, max_length=SERVED_MAX)]


def subtract(available: Amounts, used: Amounts) -> Amounts:
    memory, cores, gpus = available
    used_memory, used_cores, used_gpus = used
    return Amounts(memory - used_memory, cores - used_cores, gpus - used_gpus)


def is_within(wanted: Amounts, available: Amounts) -> bool:
    """Whether enough is left of each resource of which a nonzero amount is wanted."""
    return all(not amount or amount <= free for amount, free in zip(wanted, available, strict=True))
