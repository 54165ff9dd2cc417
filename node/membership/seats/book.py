"""Holds the content of `seats.json` for a running node: the owner's decisions on who may join the
committee, and this node's own request to join."""

import msgspec

from identity.keys import parse_peer_id
from node.membership.seats.file import Seats, read_seats, write_seats
from node.place import NodeContext
from node.problem import Problem
from protocols.membership.seats import Decision, find_gatekeeper


class SeatBook:
    """Reads and changes `seats.json`. If the file is damaged, nobody is admitted."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._founders = tuple(parse_peer_id(member.peer) for member in node.genesis.members)
        self.seats = Seats()
        self._file_error = ""

    async def load(self) -> None:
        try:
            self.seats = read_seats(self._node.home)
        except Problem as problem:
            self._file_error = f"{problem.detail}; {problem.remedy}"

    def list_alarms(self) -> list[str]:
        return [self._file_error] if self._file_error else []

    def find_gatekeeper(self) -> bytes | None:
        """The founder who decides alone who may join a small committee; None if nobody does. See
        `protocols.membership.seats.find_gatekeeper`. Only the network's first committee can have
        one, since later committees begin with four members.
        """
        if self._node.main.chain.state.books.has_seats_by_consent:
            return None
        return find_gatekeeper(self._node.main.committee, self._founders)

    def may_consent(self) -> bool:
        """Whether seats need a quorum's consent, and this node is a member."""
        place = self._node.main
        is_member = place.committee.is_member(self._node.key.public)
        return is_member and place.chain.state.books.has_seats_by_consent

    def list_decisions(self) -> dict[bytes, bool]:
        """For each account on which the owner has decided, whether it is admitted."""
        decided = (
            (key, state) for key, state in self.seats.applicants.items() if state != "waiting"
        )
        return {bytes.fromhex(key): decision == "admitted" for key, decision in decided}

    def record(self, applicant: bytes, decision: Decision | None) -> None:
        """Store the decision on an applicant, or forget it if it is None. Raises Problem."""
        applicants = dict(self.seats.applicants)
        applicants.pop(applicant.hex(), None)
        if decision is not None:
            applicants[applicant.hex()] = decision
        self.change(applicants=applicants)

    def change(self, **fields: object) -> None:
        """Replace fields of `seats`. Raises Problem; then nothing has changed."""
        changed = msgspec.structs.replace(self.seats, **fields)
        if changed != self.seats:
            write_seats(self._node.home, changed)
            self.seats = changed
            self._file_error = ""
