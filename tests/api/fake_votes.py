"""Votes of a fake node about other members."""

import trio

from crdt import facts
from identity.keys import parse_peer_id
from node.schemas.facts import describe_fact
from node.schemas.operations import Executed
from node.schemas.refusals import explain_reason


class FakeVotes:
    """Stands for the node's VoteService."""

    def __init__(self, peer_id: str) -> None:
        self._peer_id = peer_id

    async def vote(self, member: str, successor: str | None) -> Executed:
        await trio.lowlevel.checkpoint()
        if member == self._peer_id:
            raise explain_reason("own_membership")
        fact = facts.MemberVoted(
            account=parse_peer_id(self._peer_id),
            member=parse_peer_id(member),
            successor=None if successor is None else parse_peer_id(successor),
        )
        described = describe_fact(fact)
        return Executed(operation="00" * 32, position=21, fact=described)

    async def take_place(self, member: str) -> Executed:
        await trio.lowlevel.checkpoint()
        raise explain_reason("too_few_votes")
