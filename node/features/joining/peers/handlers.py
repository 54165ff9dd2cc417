"""Handlers of the routes for what the owner has agreed to with other accounts."""

from typing import Annotated

from fastapi import Query, Request, Response

from econode.schemas.peers import AcceptedPrices, Reader, ReaderChange, ReaderList
from identity.keys import compute_peer_id
from node.api.bodies import answer, parse
from node.api.handlers.base import Handlers, handles
from node.features.joining.peers import routes
from node.schemas.peer_ids import read_peer_id
from node.services.agreed_prices import AgreedPrices
from node.services.readers import Readers

_Work = Annotated[
    str | None,
    Query(max_length=512, description="Agree only for this kind of work, such as `commands`."),
]


class AgreementHandlers(Handlers):
    """Shows and changes who may read the owner's work, and which prices are agreed."""

    @handles(routes.READERS)
    async def _list_readers(self) -> Response:
        """List who may read this account's commands, functions and prompts."""
        readers = self._node.services[Readers]
        await readers.catch_up()
        return answer(_describe(readers))

    @handles(routes.CHANGE_READERS)
    async def _change_readers(self, request: Request) -> Response:
        """Put an account on that list, or take it off."""
        change = parse(await request.body(), ReaderChange)
        readers = self._node.services[Readers]
        if change.peer == "*":
            readers.decide_for_everybody(change.allowed)
        else:
            readers.decide(read_peer_id(change.peer, "peer"), change.allowed)
        return answer(_describe(readers))

    @handles(routes.ACCEPT_PRICE)
    async def _accept_price(self, peer: str, work: _Work = None) -> Response:
        """Agree to the prices of a seller that were refused as more than ten times the agreed."""
        prices = self._node.services[AgreedPrices]
        return answer(AcceptedPrices(tuple(prices.accept(read_peer_id(peer, "peer"), work))))


def _describe(readers: Readers) -> ReaderList:
    accounts = readers.list_accounts().items()
    return ReaderList(readers.everybody, tuple(Reader(compute_peer_id(x), y) for x, y in accounts))
