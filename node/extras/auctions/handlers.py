"""Handles the HTTP requests that open auctions, bid in them, and deliver and accept the goods."""

from typing import Annotated

from fastapi import Query, Request, Response
from msgspec.structs import replace

from node.api.bodies import answer, give_bytes, parse
from node.api.checks import CommitteeName, HexCursor, PeerId, Prefix, Proof, check_peer
from node.api.handlers.base import Handlers, handles
from node.api.rights import includes
from node.extras.auctions import routes, schemas
from node.extras.auctions.service import AuctionService
from node.grants.purse import ASKER
from protocols.genesis import MAIN_COMMITTEE


class AuctionHandlers(Handlers):
    """Handles the HTTP requests that open auctions, bid in them, and deliver and accept the
    goods."""

    def _get_auctions(self, committee: str) -> AuctionService:
        return self._node.at(committee).services[AuctionService]

    @handles(routes.OPEN)
    async def _open(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Open an auction to sell or buy goods (body: AuctionOrder). The response comes once the
        committee has recorded the auction."""
        wanted = parse(await request.body(), schemas.AuctionOrder)
        return answer(await self._get_auctions(committee).open(wanted))

    @handles(routes.LIST)
    async def _list(
        self,
        state: schemas.AuctionState | None = None,
        mine: bool = False,
        limit: Annotated[int, Query(ge=1, le=schemas.AUCTIONS_PER_PAGE_MAX)] = 100,
        cursor: HexCursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the auctions that users opened, sorted by id."""
        found = await self._get_auctions(committee).list(state, mine, limit, cursor)
        return answer(found)

    @handles(routes.SHOW)
    async def _show(
        self, prefix: Prefix, proof: Proof = False, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Get the details of one auction.

        `own` bids are included only for a token that may trade. With `proof`, the response proves
        the latest events recorded about the auction in the log.
        """
        found = await self._get_auctions(committee).show(prefix.lower())
        if proof:
            committee_id = self._node.at(committee).get_id()
            id_ = found.summary.id
            return answer(await self._node.proofs.prove(committee_id, "auction", id_))
        asker = ASKER.get()
        if asker is not None and not includes(asker.grant.may, "trade"):
            found = replace(found, own=())  # sealed bids are secret
        return answer(found)

    @handles(routes.BID)
    async def _bid(
        self, request: Request, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Place a bid in an auction (body: AuctionBidOrder). The response comes once the committee
        has recorded the bid.

        The node reveals a sealed bid automatically, even after a restart.
        """
        wanted = parse(await request.body(), schemas.AuctionBidOrder)
        auctions = self._get_auctions(committee)
        return answer(await auctions.bid(prefix.lower(), wanted))

    @handles(routes.CANCEL)
    async def _cancel(self, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Cancel an auction that has no bids."""
        return answer(await self._get_auctions(committee).cancel(prefix.lower()))

    @handles(routes.DELIVER)
    async def _deliver(
        self, request: Request, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Report that goods sold at auction have been delivered (body: AuctionDeliverOrder)."""
        wanted = parse(await request.body(), schemas.AuctionDeliverOrder)
        auctions = self._get_auctions(committee)
        return answer(await auctions.deliver(prefix.lower(), wanted))

    @handles(routes.ACCEPT)
    async def _accept(
        self, request: Request, prefix: Prefix, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Accept goods bought at auction, and pay all or part of their price (body:
        AuctionAcceptOrder)."""
        wanted = parse(await request.body(), schemas.AuctionAcceptOrder)
        auctions = self._get_auctions(committee)
        return answer(await auctions.accept(prefix.lower(), wanted))

    @handles(routes.RESULT)
    async def _result(
        self,
        prefix: Prefix,
        winner: PeerId | None = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Download the file that an auction's seller delivered, as raw bytes. If the auction has
        several winners, the request must name one."""
        if winner is not None:
            check_peer("winner", winner)
        return give_bytes(await self._get_auctions(committee).result(prefix.lower(), winner))

    @handles(routes.CERTIFICATE)
    async def _certificate(
        self, prefix: Prefix, wait: bool = False, committee: CommitteeName = MAIN_COMMITTEE
    ) -> Response:
        """Download a file that proves an auction's result, as raw bytes.

        With `wait`, the request waits until the result is certified.
        """
        data = await self._get_auctions(committee).certificate(prefix.lower(), wait)
        return give_bytes(data)
