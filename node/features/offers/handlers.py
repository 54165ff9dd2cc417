"""The local API's routes about capabilities that other programs of the owner lend the node."""

from typing import Annotated

from fastapi import Path, Request, Response

from node.api.bodies import AddRoute, answer, parse
from node.api.checks import NAME_CHARS_MAX, PAGE_MAX, Cursor, Limit
from node.api.node_service import NodeService
from node.features.offers import schemas
from node.pages import cut_page

OfferName = Annotated[
    str, Path(min_length=1, max_length=NAME_CHARS_MAX, description="The capability's name.")
]


class OfferRoutes:
    """Handlers over `node`; `add` registers them."""

    def __init__(self, node: NodeService) -> None:
        self._node = node

    def add(self, route: AddRoute) -> None:
        route("POST", "/v1/offers", self._lend, schemas.Offer, body=schemas.OfferRequest)
        route("GET", "/v1/offers", self._list, schemas.Offers, problems=(409,))
        route("DELETE", "/v1/offers/{name}", self._withdraw, schemas.Offer)
        route(
            *("POST", "/v1/offers/{name}/again", self._reoffer, schemas.Reoffered),
            body=schemas.ReofferRequest,
        )

    async def _lend(self, request: Request) -> Response:
        """Offer what a program on this machine does. Repeat it, without an Idempotency-Key, before
        the lease ends."""
        wanted = parse(await request.body(), schemas.OfferRequest)
        return answer(await self._node.offers.lend(wanted))

    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """What programs lend this node now."""
        found = await self._node.offers.list()
        page, following = cut_page(found, lambda each: each.name, limit, cursor)
        return answer(schemas.Offers(offers=page, next=following))

    async def _withdraw(self, name: OfferName) -> Response:
        """Offer it no longer. Repeat it until nothing is under way, and keep the program running
        until then: else others have to do that work."""
        return answer(await self._node.offers.withdraw(name))

    async def _reoffer(self, request: Request, name: OfferName) -> Response:
        """Offer a capability, lent or of config.toml, again after a strike. The node first repeats
        the task of the strike, and refuses if the result still differs."""
        wanted = parse(await request.body(), schemas.ReofferRequest)
        return answer(await self._node.offers.reoffer(name, wanted.risk_bond))
