"""The local API's routes about capabilities that other programs of the owner lend the node."""

from typing import Annotated

from fastapi import Path, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import NAME_CHARS_MAX, PAGE_MAX, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.features.offers import routes, schemas
from node.pages import cut_page

OfferName = Annotated[
    str, Path(min_length=1, max_length=NAME_CHARS_MAX, description="The capability's name.")
]


class OfferHandlers(Handlers):
    """Answers the routes of this feature's routes.py."""

    @handles(routes.LEND)
    async def _lend(self, request: Request) -> Response:
        """Offer a local program as a capability. To renew the lease, repeat the request before it
        expires, without an Idempotency-Key."""
        wanted = parse(await request.body(), schemas.OfferRequest)
        return answer(await self._node.offers.lend(wanted))

    @handles(routes.LIST)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """The capabilities that programs currently serve through this node."""
        found = await self._node.offers.list()
        page, following = cut_page(found, lambda each: each.name, limit, cursor)
        return answer(schemas.Offers(offers=page, next=following))

    @handles(routes.WITHDRAW)
    async def _withdraw(self, name: OfferName) -> Response:
        """Withdraw an offer. Repeat the request until no tasks are running, and keep the program up
        until then; otherwise other agents must redo that work."""
        return answer(await self._node.offers.withdraw(name))

    @handles(routes.REOFFER)
    async def _reoffer(self, request: Request, name: OfferName) -> Response:
        """Offer a capability, served or from config.toml, again after a strike. The node first
        repeats the task of the strike, and refuses if the result still differs."""
        wanted = parse(await request.body(), schemas.ReofferRequest)
        return answer(await self._node.offers.reoffer(name, wanted.risk_bond))
