"""State records of sellers (`SellerAccount`), and of their wrong results."""

from dataclasses import dataclass, field

import msgspec

from crdt.facts import OfferedCapability, OfferedQuote
from crdt.facts.resources import Resources, Served


class Strike(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The record of an account's first wrong result: in `task`, `account` revealed `output` while
    the others agreed on `result`. `renewed_ms` is when the account offered the capability again.
    See `strikes.py`."""

    account: bytes
    capability: bytes
    task: bytes
    output: bytes
    result: bytes
    time_ms: int
    renewed_ms: int | None = None


@dataclass(slots=True)
class SellerAccount:
    """A seller: an account that offers capabilities (types of task). `active` counts the tasks that
    it was awarded and that are not graded yet."""

    capabilities: tuple[OfferedCapability, ...] = ()
    paused: bool = False
    banned: bool = False
    active: int = 0
    slots: dict[bytes, int] = field(default_factory=dict)
    """By capability, how many tasks the seller can run at once, as its newest bid stated."""
    refused_ms: int | None = None
    """When the seller last failed to give a result as a checker."""
    spot_tasks: tuple[bytes, ...] = field(default=(), compare=False)
    """The ids of the seller's tasks that are checked only by sample or by chance. The list may
    still include tasks that have ended; see `spot_bonds.py`."""
    quotes: tuple[OfferedQuote, ...] = ()
    """The seller's price formulas. Like `resources` and `buyers`, they come from its newest
    offer."""
    resources: Resources | None = None
    buyers: tuple[Served, ...] = ()
    carried: int = 0
    """The fraction of a credit, in millionths, that was left unpaid when the seller was last paid
    for its time. It is added to the next such payment; see `metering.py`."""

    def list_buyers(self, capability: bytes) -> tuple[bytes, ...]:
        """The only buyers to which the seller offers the capability; empty if it serves
        everybody."""
        return tuple(served.buyer for served in self.buyers if served.capability == capability)

    def serves(self, capability: bytes, buyer: bytes) -> bool:
        """Whether the seller offers the capability to `buyer`. Always true for an empty `buyer`."""
        allowed_buyers = self.list_buyers(capability) if self.buyers and buyer else ()
        return not allowed_buyers or buyer in allowed_buyers
