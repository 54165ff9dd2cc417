"""Issues the tickets of `econode invite --mine`, and adds the machines that present one."""

import hmac
from collections.abc import Collection

from msgspec.structs import replace

from node.membership.machines.book import MachineBook
from node.membership.machines.file import JoiningTerms
from node.place import NodeContext
from protocols.membership.machines.messages import (
    MachinesJoin,
    MachineTicket,
    Reason,
    compute_proof,
)
from protocols.membership.machines.records import MachineAdded


class MachineAdmission:
    """Decides which machines may join the owner's group by an invitation.

    Invitations are named by their ids in hex. Methods may raise Problem.
    """

    def __init__(self, node: NodeContext) -> None:
        self._node = node
        self._book = node.services[MachineBook]

    def open(self, id_: str, terms: JoiningTerms, listed: Collection[str]) -> None:
        """Let machines join by an invitation, and forget those that are no longer `listed`."""
        self._book.ensure_group()
        still_listed = {
            key: entry for key, entry in self._book.stored.invitations.items() if key in listed
        }
        self._book.change(invitations={id_: terms} | still_listed)

    def close_invitation(self, id_: str) -> None:
        invitations = self._book.stored.invitations
        if id_ in invitations:
            ended = replace(invitations[id_], expires_ms=0)
            self._book.change(invitations=invitations | {id_: ended})

    def count_allowed(self, id_: str) -> int:
        """The number of machines that an invitation is for; 0 for an ordinary invitation."""
        terms = self._book.stored.invitations.get(id_)
        return terms.uses if terms else 0

    def make_ticket(self, id_: str) -> MachineTicket | None:
        """The ticket of an invitation; None for an ordinary invitation."""
        group = self._book.stored.group
        if group is None or not self.count_allowed(id_):
            return None
        invitation = bytes.fromhex(id_)
        return MachineTicket(
            group, self._node.key.public, invitation, self._derive_secret(invitation)
        )

    def find_obstacle(self, id_: str) -> Reason | None:
        """The reason why no further machine can join by an invitation."""
        terms = self._book.stored.invitations.get(id_)
        roster = self._book.get_current()
        if terms is None:
            return "unknown"
        if roster and roster.count_uses(bytes.fromhex(id_)) >= terms.uses:
            return "used"
        if roster is None or self._node.main.estimate_agreed_ms() >= terms.expires_ms:
            return "ended"
        return "full" if roster.is_full else None

    def admit(self, machine: bytes, request: MachinesJoin) -> Reason | None:
        """Add a machine, or return the reason for refusing it."""
        roster = self._book.get_current()
        proof = compute_proof(self._derive_secret(request.invitation), machine)
        is_genuine = hmac.compare_digest(proof, request.proof)
        if roster is None or roster.group.id != request.group or not is_genuine:
            return "unknown"
        if machine in roster.removed:
            return "removed"
        if machine in roster.machines:
            return None
        if reason := self.find_obstacle(request.invitation.hex()):
            return reason
        self._book.sign(MachineAdded(machine, request.invitation))
        return None

    def _derive_secret(self, invitation: bytes) -> bytes:
        return hmac.digest(self._node.key.seed, b"econode/machines" + invitation, "sha256")
