"""Handles the HTTP requests by which local programs offer, through this node, to run tasks for the
network."""

from typing import Annotated

from fastapi import Path, Request, Response

from node.agents.offers import routes, schemas
from node.api.bodies import answer, parse
from node.api.checks import NAME_CHARS_MAX, PAGE_MAX, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.pages import cut_page

OfferName = Annotated[
    str, Path(min_length=1, max_length=NAME_CHARS_MAX, description="The capability's name.")
]


class OfferHandlers(Handlers):
    """Handles the HTTP requests by which local programs make, list and withdraw offers to run tasks
    for the network."""

    @handles(routes.LEND)
    async def _lend(self, request: Request) -> Response:
        """Offer to run a kind of task for the network with a local program. The offer expires
        unless it is renewed.

        To renew it, repeat the request before it expires, without an Idempotency-Key.
        """
        body = parse(await request.body(), schemas.OfferRequest)
        return answer(await self._node.offers.lend(body))

    @handles(routes.LIST)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List the kinds of task (capabilities) that local programs currently offer through this
        node."""
        offers = await self._node.offers.list()
        page, next_cursor = cut_page(offers, lambda offer: offer.name, limit, cursor)
        return answer(schemas.Offers(offers=page, next=next_cursor))

    @handles(routes.WITHDRAW)
    async def _withdraw(self, name: OfferName) -> Response:
        """Withdraw a local program's offer to run tasks.

        Repeat the request until no tasks are running, and keep the program up until then; otherwise
        other agents must redo that work.
        """
        return answer(await self._node.offers.withdraw(name))

    @handles(routes.REOFFER)
    async def _reoffer(self, request: Request, name: OfferName) -> Response:
        """Offer a kind of task again after a wrong result (a "strike") ended the offer. The node
        first reruns the task that it got wrong, and refuses if the result still differs from the
        agreed one.

        The capability may be served by a program or come from config.toml.
        """
        body = parse(await request.body(), schemas.ReofferRequest)
        return answer(await self._node.offers.reoffer(name, body.risk_bond))
