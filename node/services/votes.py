"""Implements the API for votes to remove or replace a committee's members."""

from crdt.facts import AccountSucceeded, MemberVoted
from crdt.facts.members import SuccessionBegan
from identity.keys import parse_peer_id
from node.place import Place
from node.schemas.operations import Executed
from node.services.orders import order_fact, require_rules
from protocols.ledger.named_rules import SINCE
from protocols.ledger.operations.members import TakePlace, VoteMember
from protocols.ledger.semantics import SUPPORTED


class VoteService:
    """Submits this node's votes to remove or replace members of a committee.

    As in `NodeService`, any method may raise `Problem` or be cancelled.
    """

    def __init__(self, place: Place) -> None:
        self._place = place

    async def vote(self, member: str, successor: str | None) -> Executed:
        """Vote to replace `member` by `successor`.

        With None as the successor, the vote is to remove the member. With `member` itself, it is to
        keep the member. Problems: rules-too-old, not-a-member, own-membership, no-such-member,
        already-member, already-voted.
        """
        require_rules(self._place, SINCE.member_votes, "members can vote on each other")
        successor_key = None if successor is None else parse_peer_id(successor)
        me = self._place.node.key.public
        return await order_fact(
            self._place,
            VoteMember(parse_peer_id(member), successor_key),
            lambda fact: isinstance(fact, MemberVoted) and fact.account == me,
        )

    async def take_place(self, member: str) -> Executed:
        """Replace `member` in the committee, and take over its credits, after the members have
        voted for that.

        From version 7 of the rules on, this takes effect a week later. Problems: rules-too-old,
        too-few-votes, already-member, banned, succession-under-way.
        """
        require_rules(self._place, SINCE.member_votes, "members can vote on each other")
        me = self._place.node.key.public
        return await order_fact(
            self._place,
            TakePlace(parse_peer_id(member), SUPPORTED),
            lambda fact: (
                isinstance(fact, AccountSucceeded | SuccessionBegan) and fact.successor == me
            ),
        )
