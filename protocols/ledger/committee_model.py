"""State records of proposed and formed committees, and of members' versions and clocks."""

import msgspec


class Proposal(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A proposed committee that is not formed yet. `bond` and `free` are the bonded and the free
    credits with which each member will start."""

    committee: bytes
    proposer: bytes
    name: str
    members: tuple[bytes, ...]
    bond: int
    free: int
    deadline_ms: int
    consented: tuple[bytes, ...] = ()
    """Members that have consented, in that order."""


class Announced(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """The newest version of the rules that a member says its program supports."""

    member: bytes
    semantics: int
    program: str


class Formed(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """A committee that this committee formed, at log position `position`."""

    committee: bytes
    name: str
    members: tuple[bytes, ...]
    bond: int
    free: int
    created_ms: int
    epoch: int
    start: int
    orderers: tuple[bytes, ...]
    """This committee's members at that time: in `epoch`, which began after position `start`."""
    supply: int
    position: int


class ClockReport(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    """How far the agreed time was ahead of a member's clock. It counts until `until_ms`."""

    member: bytes
    lead_ms: int
    until_ms: int
