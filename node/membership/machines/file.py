"""The files about the owner's machines.

In an existing home, only the node writes `machines.json`. `econode join --mine` writes its ticket
to a second file, which the node reads, so that the command works whether or not the node runs.
"""

from typing import Annotated

import msgspec
from msgspec.structs import replace

from identity.errors import InvalidBytes
from identity.schema import U63, Key
from node.home.folder import Home
from node.machine.json_files import read_json, write_json
from node.problem import Problem
from protocols.membership.machines.messages import MachineTicket
from protocols.membership.machines.roster import MachineGroup, MachineRoster

FILE = "machines.json"
FILE_BYTES_MAX = 1 << 20
TICKET_FILE = "machines.ticket"
TICKET_BYTES_MAX = 1 << 10
_EFFECT_OF_DAMAGE = "this machine must then run `econode join --mine` with a new line"


class JoiningTerms(msgspec.Struct, frozen=True):
    """The number of machines that may join by an invitation, and its end in agreed time."""

    uses: U63
    expires_ms: U63


class MachinesFile(msgspec.Struct, frozen=True, kw_only=True):
    """The content of machines.json."""

    format: Annotated[int, msgspec.Meta(le=1)] = 1
    group: MachineGroup | None = None
    records: tuple[bytes, ...] = ()
    invitations: dict[str, JoiningTerms] = {}
    informed: frozenset[Key] = frozenset()
    """The machines that have confirmed every removal in `records`."""
    upheld: frozenset[Key] = frozenset()
    """The machines whose removal the owner has repeated here, which ends any doubt about it."""

    def end_invitations(self) -> MachinesFile:
        ended = {id_: replace(terms, expires_ms=0) for id_, terms in self.invitations.items()}
        return replace(self, invitations=ended)


def read_machines(home: Home) -> tuple[MachinesFile, MachineRoster | None]:
    """Read machines.json, and build its roster if there is a group. Raises Problem."""
    path = home.path / FILE
    stored = read_json(path, MachinesFile, FILE_BYTES_MAX, _EFFECT_OF_DAMAGE) or MachinesFile()
    try:
        return stored, MachineRoster(stored.group, stored.records) if stored.group else None
    except InvalidBytes as error:
        detail = f"{FILE} cannot be read: {error}"
        remedy = f"move it away: {_EFFECT_OF_DAMAGE}"
        raise Problem("damaged-file", detail, where=str(path), remedy=remedy, status=409) from None


def end_joining(home: Home) -> None:
    """End the lines and the ticket in a restored home. Raises Problem."""
    (home.path / TICKET_FILE).unlink(missing_ok=True)
    try:
        stored, _ = read_machines(home)
    except Problem:  # the node reports a damaged file, and admits nobody by it
        return
    if stored.invitations:
        write_json(home.path / FILE, stored.end_invitations())


def read_ticket(home: Home) -> MachineTicket | None:
    """Read the pending ticket, if there is one. Raises Problem."""
    return read_json(home.path / TICKET_FILE, MachineTicket, TICKET_BYTES_MAX, _EFFECT_OF_DAMAGE)


def write_ticket(home: Home, ticket: MachineTicket) -> None:
    """Store a ticket for the node to present to its inviter. Raises Problem."""
    write_json(home.path / TICKET_FILE, ticket)
