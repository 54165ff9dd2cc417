"""The API's responses about the owner's machines."""

import msgspec

from node.schemas.answer import Answer


class OwnMachine(Answer, frozen=True):
    """One of the owner's machines. `member` says whether it has a seat in the committee. Until it
    `knows_removals`, it may still trust a removed machine."""

    peer_id: str
    invited_by: str | None
    connected: bool
    member: bool
    knows_removals: bool


class OwnMachines(Answer, frozen=True):
    """The owner's machines, this one included, and the PeerIds of those that were `removed`.
    `removed_by` has the remover of each, and of each machine that was dropped with one."""

    machines: tuple[OwnMachine, ...]
    removed: tuple[str, ...]
    removed_by: dict[str, str] = msgspec.field(default_factory=dict)
