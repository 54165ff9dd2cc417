"""The results of packing: a project, and all that each seller gets with it."""

from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING

import msgspec

from econode.exec.folders.sending.shipment import Shipment
from econode.exec.formats.manifest import count_bytes
from econode.exec.pack.environment import Environment
from econode.exec.place.candidates import Candidate

if TYPE_CHECKING:
    from econode.exec.pack.system_bundle import SystemBundle


class SellerPayload(msgspec.Struct, frozen=True):
    """All that goes to one seller. It is made only with the user's consent."""

    candidate: Candidate
    shipment: Shipment
    environment: Environment
    system: "SystemBundle | None"
    """The listings of this machine's system, if the command runs in that."""


class PackedJob(msgspec.Struct, frozen=True):
    """A packed project, with a payload for each seller that was known then.

    Each run gets the user's `variables`, beside those of the options.
    """

    shipment: Shipment
    payloads: Sequence[SellerPayload]
    variables: Mapping[str, str] = {}

    @property
    def size(self) -> int:
        return count_bytes(b"".join(entry.recipe for entry in self.shipment.entries.values()))
