"""Invitations as the fake node keeps them: it pays nothing, and its lines can be read."""

import secrets

from msgspec.structs import replace

from identity import keys
from node.membership.invitations.schemas import Invitation, InvitationLine
from node.problem import not_found
from protocols.membership import invitation
from protocols.membership.invitation import Contact


class FakeInvitations:
    def __init__(self, genesis):
        self._genesis, self._made = genesis, {}

    async def make(self, wanted, key):
        id_ = secrets.token_hex(16)
        self._made[id_] = made = Invitation(
            id=id_,
            state="open",
            credits=wanted.credits,
            left=wanted.credits,
            returned=0,
            created_ms=1,
            expires_ms=1 + wanted.duration_ms,
        )
        return made

    def show(self, id_):
        if id_ not in self._made:
            raise not_found("invitation", id_)
        made, member = self._made[id_], self._genesis.members[0]
        line = invitation.write_line(
            invitation.Invitation(
                network=self._genesis.compute_network_id(),
                name=self._genesis.name,
                contacts=(Contact(keys.parse_peer_id(member.peer), member.address),),
                seed=bytes(32),
                credits=made.credits,
                expires_ms=made.expires_ms,
            )
        )
        return InvitationLine(line=line, invitation=made)

    def list(self):
        return list(self._made.values())

    async def take_back(self, id_):
        if id_ not in self._made:
            raise not_found("invitation", id_)
        made = self._made[id_]
        self._made[id_] = replace(made, state="returned", left=0, returned=made.left)
        return self._made[id_]
