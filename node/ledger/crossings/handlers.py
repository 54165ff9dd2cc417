"""HTTP handlers of the local API for transfers of credits between committees."""

from typing import Annotated

import msgspec
from fastapi import Path, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, CommitteeName, Cursor, Limit, Prefix, check_peer
from node.api.handlers.base import Handlers, handles
from node.ledger.crossings import routes
from node.ledger.crossings.schemas import (
    CrossingRequest,
    FundingRequest,
    Fundings,
    ReopenRequest,
)
from node.pages import cut_page
from protocols.genesis import MAIN_COMMITTEE


class CrossingHandlers(Handlers):
    """Handles the API requests that transfer credits between committees, or that pay for tasks with
    credits from another committee."""

    @handles(routes.EXPORT)
    async def _export(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Send credits to an account in a neighbouring committee. Two committees are neighbours if
        one of them created the other.

        The body is a `CrossingRequest`. Responds once the credits have left.
        """
        body = parse(await request.body(), CrossingRequest)
        check_peer("to", body.to)
        return answer(await self._node.at(committee).crossings.export(body))

    @handles(routes.REOPEN)
    async def _reopen(
        self, request: Request, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Attest who the members of another committee are now. Transfers of credits from that
        committee stop when the record of its members is too old to trust, and enough attestations
        resume them.

        The body is a `ReopenRequest`. A quorum of members must attest alike to reopen the bridge.
        """
        body = parse(await request.body(), ReopenRequest)
        return answer(await self._node.at(committee).crossings.reopen(body))

    @handles(routes.CROSSINGS)
    async def _crossings(
        self,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the committee's bridges (channels for transfers of credits to and from other
        committees), and a page of the transfers pending on them."""
        listing = await self._node.at(committee).crossings.list()
        page, next_cursor = cut_page(
            listing.crossings, lambda transfer: transfer.operation, limit, cursor
        )
        return answer(msgspec.structs.replace(listing, crossings=page, next=next_cursor))

    @handles(routes.CROSSING)
    async def _crossing(
        self,
        operation: Annotated[str, Path(pattern="^[0-9a-f]{64}$")],
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Get the progress of a transfer of credits from this committee to another."""
        return answer(await self._node.at(committee).crossings.show(operation))

    @handles(routes.FUND)
    async def _fund(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Submit tasks to `committee`, and pay for them with credits from another committee.

        The body is a `FundingRequest`. Responds once the request is stored; the node then carries
        it out.
        """
        body = parse(await request.body(), FundingRequest)
        return answer(await self._node.at(committee).crossings.fund_tasks(body))

    @handles(routes.FUNDINGS)
    async def _fundings(
        self,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the latest requests to pay for tasks in `committee` with credits from another
        committee."""
        fundings = (await self._node.at(committee).crossings.fundings()).fundings
        page, next_cursor = cut_page(fundings, lambda funding: funding.id, limit, cursor)
        return answer(Fundings(fundings=page, next=next_cursor))

    @handles(routes.FUNDING)
    async def _funding(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Get the progress of a request to pay for tasks with credits from another committee, by
        the id of the request or of one of its tasks."""
        return answer(await self._node.at(committee).crossings.funding(prefix.lower()))
