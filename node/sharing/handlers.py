"""HTTP handlers of the settings for sharing this machine."""

from typing import Annotated

from fastapi import Query, Request, Response

from econode.schemas.peers import Reader, ReaderList, RefusedPrice, Trusted
from identity.keys import compute_peer_id
from node.agents.capabilities import SoldCapabilities
from node.api.bodies import answer, parse
from node.api.handlers.base import Handlers, handles
from node.schemas.peer_ids import read_peer_id
from node.services.agreed_prices import AgreedPrices
from node.services.readers import Readers
from node.sharing import routes
from node.sharing.schemas import PauseOrder
from node.sharing.service import SharingService

_Allow = Annotated[
    str | None,
    Query(
        min_length=1,
        max_length=64,
        description="Let this PeerId read your work; `*` is all other accounts.",
    ),
]
_Disallow = Annotated[str | None, Query(min_length=1, max_length=64, description="Take that back.")]
_AcceptPrice = Annotated[
    str | None,
    Query(min_length=1, max_length=64, description="Agree to the refused prices of this PeerId."),
]
_Work = Annotated[
    str | None, Query(min_length=1, max_length=512, description="Agree only for this kind of work.")
]


class SharingHandlers(Handlers):
    """Handles the HTTP requests about sharing this machine."""

    @handles(routes.RELOAD)
    async def _reload(
        self,
        allow: _Allow = None,
        disallow: _Disallow = None,
        accept_price: _AcceptPrice = None,
        work: _Work = None,
    ) -> Response:
        """Apply what `econode share` has changed in config.toml, and the owner's agreements."""
        services = self._node.services
        for peer, field in ((allow, "allow"), (disallow, "disallow")):
            if peer == "*":
                services[Readers].decide_for_everybody(field == "allow")
            elif peer is not None:
                services[Readers].decide(read_peer_id(peer, field), field == "allow")
        if accept_price is not None:
            services[AgreedPrices].accept(read_peer_id(accept_price, "accept_price"), work)
        await services[SharingService].reload()
        return answer(services[SharingService].describe())

    @handles(routes.PAUSE)
    async def _pause(self, request: Request) -> Response:
        """Pause or resume all that this node sells, as `econode share pause` and `resume` do."""
        sharing = self._node.services[SharingService]
        await sharing.set_pause(parse(await request.body(), PauseOrder))
        return answer(sharing.describe())

    @handles(routes.TRUSTED)
    async def _list_trusted(self) -> Response:
        """List the sellers that `econode peers --trust` has named, and who may read your work."""
        services = self._node.services
        readers = services[Readers]
        await readers.catch_up()
        accounts = (Reader(compute_peer_id(x), why) for x, why in readers.list_accounts().items())
        refused = services[AgreedPrices].list_refused()
        prices = tuple(RefusedPrice(compute_peer_id(seller), work) for seller, work in refused)
        listing = ReaderList(readers.everybody, tuple(accounts))
        return answer(Trusted(services[SoldCapabilities].sharing.trusted, listing, prices))
