"""The file `seats.json`: the owner's decisions on who may take a seat (become a member of the
committee), and this node's own request for one."""

from typing import Annotated

import msgspec

from identity.schema import U63
from node.home.folder import Home
from node.machine.json_files import read_json, write_json
from protocols.membership.seats import Decision

FILE = "seats.json"
FILE_BYTES_MAX = 1 << 20

KeyHex = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")]


class StoredSeatRequest(msgspec.Struct, frozen=True):
    """This node's request for a seat. Without a `bond` it bonds the least that a member needs."""

    bond: U63 | None
    is_volunteer: bool = False
    """Whether the node applies as a volunteer: its owner has offered to help keep the ledger. It
    does so only where seats need the members' consent.
    """


class Seats(msgspec.Struct, frozen=True, kw_only=True):
    """The content of the file."""

    format: Annotated[int, msgspec.Meta(le=1)] = 1
    applicants: dict[KeyHex, Decision] = {}
    """The decision on each applicant, the oldest first."""
    invitations: tuple[KeyHex, ...] = ()
    """The accounts of the invitations that carry a seat: whoever first claims one is admitted."""
    request: StoredSeatRequest | None = None
    withdraws_offer: bool = False
    """Whether the owner has stopped volunteering, and the node has yet to withdraw any application
    that the committee still holds.
    """
    silent_since: dict[KeyHex, U63] = {}
    """By absent member: the time since which this node has not been connected to it. See
    `UptimeRecord.silent_since`.
    """
    has_asked_owner: bool = False
    """Whether the owner has said if this machine may help to keep the ledger."""


def read_seats(home: Home) -> Seats:
    """Read the file; a missing one is empty. Raises Problem for a damaged file."""
    effect_of_deleting = "seats must then be requested and admitted again"
    return read_json(home.path / FILE, Seats, FILE_BYTES_MAX, effect_of_deleting) or Seats()


def write_seats(home: Home, seats: Seats) -> None:
    """Write the file. Raises Problem, and then leaves the file unchanged."""
    write_json(home.path / FILE, seats)
