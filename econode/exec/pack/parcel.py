"""The results of packing: a project, and all that each seller gets with it."""

from collections.abc import Sequence

import msgspec

from econode.exec.pack.environment import Environment
from econode.exec.place.candidates import Candidate
from econode.exec.place.vetting import Need
from econode.folders.shipment import Shipment
from econode.formats.commands.manifest import count_bytes

_GIT_STAND_IN = Need("a job that has begun with its commit", "extends_path")


class Parcel(msgspec.Struct, frozen=True):
    """All that goes to one seller. The `Packer` makes one only with the user's consent."""

    candidate: Candidate
    shipment: Shipment
    environment: Environment


class Cargo(msgspec.Struct, frozen=True):
    """A packed project, with a parcel for each seller that was known then."""

    shipment: Shipment
    parcels: Sequence[Parcel]

    @property
    def size(self) -> int:
        return count_bytes(b"".join(entry.recipe for entry in self.shipment.entries.values()))

    @property
    def needs(self) -> list[Need]:
        """The abilities that a further seller must have, to get the same files."""
        return [_GIT_STAND_IN] if self.shipment.git.programs else []
