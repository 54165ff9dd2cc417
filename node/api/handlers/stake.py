"""HTTP handlers of the local API for account balances, payments, staked credits and committee
membership."""

from typing import Annotated

import msgspec
from fastapi import Query, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import (
    PAGE_MAX,
    CommitteeName,
    Cursor,
    Limit,
    PeerId,
    Proof,
    check_peer,
    invalid,
)
from node.api.handlers.base import Handlers, handles
from node.pages import cut_page
from node.routes import core as routes
from node.schemas.credits import Bond, Payments, Transfer
from node.schemas.members import Join, Vote
from node.schemas.views import STAKE_FACTS_PER_PAGE_MAX
from protocols.genesis import MAIN_COMMITTEE


class StakeHandlers(Handlers):
    """Handles the API requests that read balances, pay or stake credits, and list or change a
    committee's members."""

    @handles(routes.STAKE)
    async def _stake(
        self,
        account: PeerId | None = None,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        proof: Proof = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Get the credit balances of all accounts, or of one.

        An unknown account has zeros. With `proof`, get a proof of one account's balance in the
        latest certified state.
        """
        if account is not None:
            check_peer("account", account)
        if proof:
            if account is None:
                raise invalid("account", "given with proof: a proof covers one account's balance")
            committee_id = self._node.at(committee).get_id()
            return answer(await self._node.proofs.prove(committee_id, "account", account))
        return answer(await self._node.at(committee).stake(account, limit, cursor))

    @handles(routes.STAKE_FACTS)
    async def _facts(
        self,
        account: PeerId,
        limit: Annotated[int, Query(ge=1, le=STAKE_FACTS_PER_PAGE_MAX)] = 20,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the events in the committee's log that mention an account or move its credits,
        newest first. Each comes with a proof that it is in the log."""
        check_peer("account", account)
        return answer(await self._node.at(committee).views.stake_facts(account, limit, cursor))

    @handles(routes.TRANSFER)
    async def _transfer(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Pay credits to another account; responds once the committee has executed the payment."""
        transfer = parse(await request.body(), Transfer)
        check_peer("to", transfer.to)
        return answer(await self._node.at(committee).transfer(transfer.to, transfer.amount))

    @handles(routes.PAY_ALL)
    async def _pay_all(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Pay credits to several accounts atomically; responds once the committee has executed the
        payments."""
        body = parse(await request.body(), Payments)
        for index, payment in enumerate(body.payments):
            check_peer(f"payments[{index}].to", payment.to)
        return answer(await self._node.at(committee).pay_all(body.payments))

    @handles(routes.BOND)
    async def _bond(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Add credits to this node's bond: the deposit that it can lose if it misbehaves.

        Responds once the committee has executed the request.
        """
        bond = parse(await request.body(), Bond)
        return answer(await self._node.at(committee).bond(bond.amount))

    @handles(routes.UNBOND)
    async def _unbond(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Start withdrawing credits from this node's bond: the deposit that it can lose if it
        misbehaves.

        Responds once the committee has executed the request.
        """
        bond = parse(await request.body(), Bond)
        return answer(await self._node.at(committee).unbond(bond.amount))

    @handles(routes.MEMBERS)
    async def _members(
        self,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        proof: Proof = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the committee's current members.

        With `proof`, get a proof of the members in the epoch of the latest certified entry.
        """
        if proof:
            committee_id = self._node.at(committee).get_id()
            return answer(await self._node.proofs.prove(committee_id, "members", ""))
        membership = await self._node.at(committee).members()
        page, next_cursor = cut_page(
            membership.members, lambda member: member.peer_id, limit, cursor
        )
        return answer(msgspec.structs.replace(membership, members=page, next=next_cursor))

    @handles(routes.JOIN)
    async def _join(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Make this node a member of the committee; responds once the committee has executed the
        request."""
        join = parse(await request.body(), Join)
        if join.replaces is not None:
            check_peer("replaces", join.replaces)
            if join.bond is not None:
                raise invalid(
                    "bond",
                    "left out with replaces: a node that replaces a member takes over that"
                    " member's security deposit",
                )
            return answer(await self._node.at(committee).votes.take_place(join.replaces))
        return answer(await self._node.at(committee).join_committee(join.bond))

    @handles(routes.LEAVE)
    async def _leave(
        self,
        committee: CommitteeName = MAIN_COMMITTEE,
        to: Annotated[str | None, Query(min_length=1)] = None,
    ) -> Response:
        """End this node's membership of the committee; responds once the committee has executed the
        request.

        With `to`, the PeerId of another of the owner's machines, the only member hands its seat to
        that machine. This needs the owner's token.
        """
        if to is not None:
            check_peer("to", to)
            return answer(await self._node.at(committee).hand_over(to))
        return answer(await self._node.at(committee).leave_committee())

    @handles(routes.VOTE)
    async def _vote(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Cast this node's vote to remove or replace another member of the committee.

        This node must be a member. Responds once the committee has executed the vote.
        """
        vote = parse(await request.body(), Vote)
        check_peer("member", vote.member)
        if vote.successor is not None:
            check_peer("successor", vote.successor)
        return answer(await self._node.at(committee).votes.vote(vote.member, vote.successor))
