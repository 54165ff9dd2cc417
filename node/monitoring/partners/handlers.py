"""HTTP handlers that list the pool's machines, and the work sold to and bought from each."""

from typing import Annotated

from fastapi import Query, Response
from msgspec.structs import replace

from identity.keys import parse_peer_id
from node.api.bodies import answer
from node.api.checks import PAGE_MAX, Cursor, Limit, PeerId, check_peer
from node.api.handlers.base import Handlers, handles
from node.membership.names.service import Naming
from node.monitoring.partners import routes
from node.monitoring.partners.awards import AWARDS_MAX, AwardBook
from node.monitoring.partners.pool import PoolView
from node.monitoring.partners.schemas import Usage
from node.monitoring.partners.standings import StandingView
from node.monitoring.partners.summaries import RecordSummaries
from node.monitoring.partners.usage import UsageBook
from node.pages import cut_page

_History = Annotated[bool, Query(description="Add each score over time.")]
_AwardLimit = Annotated[int, Query(ge=1, le=AWARDS_MAX)]


class PartnerHandlers(Handlers):
    """Handles the HTTP requests for the pool, its records and awards, and usage by peer."""

    @handles(routes.POOL)
    async def _show_pool(self) -> Response:
        """List the pool's machines with their cores, memory, GPUs, models and load.

        The node asks its connected sellers for their load, and waits up to a second for them.
        """
        return answer(await self._node.services[PoolView].describe())

    @handles(routes.STANDINGS)
    async def _list_standings(
        self, account: PeerId | None = None, history: _History = False
    ) -> Response:
        """List each account's record as a seller, its bond, and the buyers who have rated it."""
        only = None if account is None else parse_peer_id(check_peer("account", account))
        listing = self._node.services[StandingView].describe(only, history)
        return answer(self._node.services[RecordSummaries].add_to_standings(listing))

    @handles(routes.AWARDS)
    async def _list_awards(self, limit: _AwardLimit = 20) -> Response:
        """List this node's latest choices of sellers for commands, functions and calls, each with
        all bids and the reason."""
        return answer(self._node.services[AwardBook].describe(limit))

    @handles(routes.USAGE)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List who has run how much on this node, and what it has run where, by day."""
        names = self._node.services[Naming].list_shown()
        book = self._node.services[UsageBook]
        uses = [replace(use, name=names.get(use.peer_id)) for use in book.list_uses()]
        page = cut_page(
            uses, lambda use: f"{use.day}.{use.peer_id[-16:]}.{use.role}", limit, cursor
        )
        return answer(Usage(*page))
