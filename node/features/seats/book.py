"""Keeps `seats.json`: the owner's decisions on seats, and this node's own request for one."""

from typing import Annotated

import msgspec

from identity.keys import parse_peer_id
from identity.schema import U63
from node.machine.json_files import read_json, write_json
from node.place import NodeContext
from node.problem import Problem
from protocols.seats import Decision, find_gatekeeper

FILE = "seats.json"
FILE_BYTES_MAX = 1 << 20

KeyHex = Annotated[str, msgspec.Meta(pattern=r"^[0-9a-f]{64}\Z")]


class Request(msgspec.Struct, frozen=True):
    """This node's request for a seat. Without a `bond` it bonds the least that a member needs."""

    bond: U63 | None


class Seats(msgspec.Struct, frozen=True, kw_only=True):
    """The content of the file."""

    format: Annotated[int, msgspec.Meta(le=1)] = 1
    applicants: dict[KeyHex, Decision] = {}
    """The oldest first."""
    invitations: tuple[KeyHex, ...] = ()
    """The accounts of invitations whose first user is admitted."""
    request: Request | None = None


class SeatBook:
    """The file's content. If it is damaged, nobody is admitted."""

    def __init__(self, node: NodeContext) -> None:
        self._node, self._path = node, node.home.path / FILE
        self._founders = tuple(parse_peer_id(each.peer) for each in node.genesis.members)
        self.seats = Seats()
        self._trouble = ""

    async def load(self) -> None:
        loss = "seats must then be requested and admitted again"
        try:
            self.seats = read_json(self._path, Seats, FILE_BYTES_MAX, loss) or Seats()
        except Problem as problem:
            self._trouble = f"{problem.detail}; {problem.remedy}"

    def list_alarms(self) -> list[str]:
        return [self._trouble] if self._trouble else []

    def find_gatekeeper(self) -> bytes | None:
        """See `protocols.seats.find_gatekeeper`. Formed committees begin with four members."""
        return find_gatekeeper(self._node.main.committee, self._founders)

    def change(self, **fields: object) -> None:
        """Replace fields of `seats`. Raises Problem; then nothing has changed."""
        changed = msgspec.structs.replace(self.seats, **fields)
        if changed != self.seats:
            write_json(self._path, changed)
            self.seats, self._trouble = changed, ""
