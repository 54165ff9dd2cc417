"""The local API's routes about credits between committees."""

from typing import Annotated

import msgspec
from fastapi import Path, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, CommitteeName, Cursor, Limit, Prefix, check_peer
from node.api.handlers.base import Handlers, handles
from node.features.crossings import routes
from node.features.crossings.schemas import (
    CrossingRequest,
    FundingRequest,
    Fundings,
    ReopenRequest,
)
from node.pages import cut_page
from protocols.genesis import MAIN_COMMITTEE


class CrossingHandlers(Handlers):
    """Answers the routes of this feature's routes.py."""

    @handles(routes.EXPORT)
    async def _export(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Send credits to a neighbouring committee (body: CrossingRequest); responds once they have
        left."""
        wanted = parse(await request.body(), CrossingRequest)
        check_peer("to", wanted.to)
        return answer(await self._node.at(committee).crossings.export(wanted))

    @handles(routes.REOPEN)
    async def _reopen(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Attest to a neighbour's members, to reopen the stale bridge to it (body: ReopenRequest).
        A quorum of members must attest alike."""
        wanted = parse(await request.body(), ReopenRequest)
        return answer(await self._node.at(committee).crossings.reopen(wanted))

    @handles(routes.CROSSINGS)
    async def _crossings(
        self,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the committee's bridges, and a page of the transfers pending on them."""
        found = await self._node.at(committee).crossings.list()
        page, following = cut_page(found.crossings, lambda each: each.operation, limit, cursor)
        return answer(msgspec.structs.replace(found, crossings=page, next=following))

    @handles(routes.CROSSING)
    async def _crossing(
        self,
        operation: Annotated[str, Path(pattern="^[0-9a-f]{64}$")],
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Get the progress of an outgoing cross-committee transfer."""
        return answer(await self._node.at(committee).crossings.show(operation))

    @handles(routes.FUND)
    async def _fund(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Open tasks in `committee` with credits from another (body: FundingRequest); responds once
        the request is stored; the node then carries it out."""
        wanted = parse(await request.body(), FundingRequest)
        return answer(await self._node.at(committee).crossings.fund_tasks(wanted))

    @handles(routes.FUNDINGS)
    async def _fundings(
        self,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the latest fundings of tasks in `committee` from other committees."""
        found = (await self._node.at(committee).crossings.fundings()).fundings
        page, following = cut_page(found, lambda each: each.id, limit, cursor)
        return answer(Fundings(fundings=page, next=following))

    @handles(routes.FUNDING)
    async def _funding(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Get a funding by its id, or by the id of one of its tasks."""
        return answer(await self._node.at(committee).crossings.funding(prefix.lower()))
