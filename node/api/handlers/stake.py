"""The local API's routes about credits and members."""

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
from node.schemas import service
from node.schemas.views import STAKE_FACTS_PER_PAGE_MAX
from protocols.genesis import MAIN_COMMITTEE


class StakeHandlers(Handlers):
    """Handles this module's routes."""

    @handles(routes.STAKE)
    async def _stake(
        self,
        account: PeerId | None = None,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        proof: Proof = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Get the balances of all accounts, or of one; an unknown account has zeros. With `proof`:
        one account's balance in the latest certified state."""
        if account is not None:
            check_peer("account", account)
        if proof:
            if account is None:
                raise invalid("account", "given with proof")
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
        """Facts that name an account or move its credits, newest first, each with its proof."""
        check_peer("account", account)
        return answer(await self._node.at(committee).views.stake_facts(account, limit, cursor))

    @handles(routes.TRANSFER)
    async def _transfer(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Pay credits to another account; responds once it is executed."""
        transfer = parse(await request.body(), service.Transfer)
        check_peer("to", transfer.to)
        return answer(await self._node.at(committee).transfer(transfer.to, transfer.amount))

    @handles(routes.PAY_ALL)
    async def _pay_all(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Pay several accounts atomically; responds once it is executed."""
        wanted = parse(await request.body(), service.Payments)
        for index, payment in enumerate(wanted.payments):
            check_peer(f"payments[{index}].to", payment.to)
        return answer(await self._node.at(committee).pay_all(wanted.payments))

    @handles(routes.BOND)
    async def _bond(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Bond credits; responds once it is executed."""
        bond = parse(await request.body(), service.Bond)
        return answer(await self._node.at(committee).bond(bond.amount))

    @handles(routes.UNBOND)
    async def _unbond(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Start withdrawing part of the bond; responds once that is executed."""
        bond = parse(await request.body(), service.Bond)
        return answer(await self._node.at(committee).unbond(bond.amount))

    @handles(routes.MEMBERS)
    async def _members(
        self,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        proof: Proof = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the committee's current members. With `proof`: the members in the epoch of the
        latest certified entry."""
        if proof:
            committee_id = self._node.at(committee).get_id()
            return answer(await self._node.proofs.prove(committee_id, "members", ""))
        found = await self._node.at(committee).members()
        page, following = cut_page(found.members, lambda each: each.peer_id, limit, cursor)
        return answer(msgspec.structs.replace(found, members=page, next=following))

    @handles(routes.JOIN)
    async def _join(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Become a member of the committee; responds once it is executed."""
        join = parse(await request.body(), service.Join)
        if join.replaces is not None:
            check_peer("replaces", join.replaces)
            if join.bond is not None:
                raise invalid("bond", "left out with replaces")
            return answer(await self._node.at(committee).votes.take_place(join.replaces))
        return answer(await self._node.at(committee).join_committee(join.bond))

    @handles(routes.LEAVE)
    async def _leave(self, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """End this node's membership; responds once it is executed."""
        return answer(await self._node.at(committee).leave_committee())

    @handles(routes.VOTE)
    async def _vote(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Vote, as a member, to remove or replace another member; responds once it is executed."""
        vote = parse(await request.body(), service.Vote)
        check_peer("member", vote.member)
        if vote.successor is not None:
            check_peer("successor", vote.successor)
        return answer(await self._node.at(committee).votes.vote(vote.member, vote.successor))
