"""This machine's own request to become one of the owner's machines."""

import logging

from identity.keys import compute_peer_id
from node.logger.lines import about
from node.membership.machines.book import MachineBook
from node.membership.machines.file import TICKET_FILE, read_ticket
from node.place import NodeContext
from protocols.membership.machines.messages import (
    MachinesRecords,
    MachinesRefuse,
    MachineTicket,
    Reason,
)
from protocols.membership.machines.roster import MachineRoster

logger = logging.getLogger("econode.machines")

_REJOIN_HINT = "join by a new line from `econode invite --mine`"
_REFUSALS: dict[Reason, str] = {
    "unknown": f"the inviter has made no such invitation; {_REJOIN_HINT}",
    "ended": f"the invitation has expired or was revoked; {_REJOIN_HINT}",
    "used": f"the invitation is used up; {_REJOIN_HINT}",
    "removed": "it was removed for good; join with a new home",
    "full": "no more machines can be added; use `econode peers --trust` and `--grant`",
}


class Joining:
    """Holds the ticket from `econode join --mine` until the inviter has answered. Without a ticket,
    no message can make this machine enter a group. Methods may raise Problem."""

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._book = node.services[MachineBook]
        self.ticket: MachineTicket | None = None
        self._refusal = ""

    def list_warnings(self) -> list[str]:
        if self.ticket is not None:
            inviter = compute_peer_id(self.ticket.inviter)
            return [f"this is not one of your machines yet: it waits for its inviter {inviter}"]
        return [self._refusal] if self._refusal else []

    def reload_ticket(self) -> None:
        self.ticket = read_ticket(self._node.home)

    def handle_records(self, peer: bytes, message: MachinesRecords) -> None:
        """Enter the ticket's group if its inviter lists this machine. Also raises InvalidBytes."""
        ticket = self.ticket
        if ticket is None or (peer, message.group) != (ticket.inviter, ticket.group.id):
            return
        stored = self._book.stored
        known = stored.records if stored.group == ticket.group else ()
        roster = MachineRoster(ticket.group, [*known, *message.records])
        if self._node.key.public in roster.machines:
            self._book.adopt(roster)
            self._discard_ticket(refusal="")

    def handle_refusal(self, peer: bytes, message: MachinesRefuse) -> None:
        ticket = self.ticket
        if ticket and (peer, message.invitation) == (ticket.inviter, ticket.invitation):
            self._discard_ticket(
                f"this machine was not added to yours: {_REFUSALS[message.reason]}"
            )
            logger.warning("%s", self._refusal, extra=about("machine_refused"))

    def _discard_ticket(self, refusal: str) -> None:
        if read_ticket(self._node.home) == self.ticket:
            (self._node.home.path / TICKET_FILE).unlink()
        self.ticket = None
        self._refusal = refusal
