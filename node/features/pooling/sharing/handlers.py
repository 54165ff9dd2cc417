"""HTTP handlers of the settings for sharing this machine."""

from fastapi import Request, Response

from node.agents.offers import Offers
from node.api.bodies import answer, parse
from node.api.handlers.base import Handlers, handles
from node.features.pooling.sharing import routes
from node.features.pooling.sharing.schemas import PauseOrder
from node.features.pooling.sharing.service import Sharing
from node.schemas.service import Trusted


class SharingHandlers(Handlers):
    """Handles the HTTP requests about sharing this machine."""

    @handles(routes.RELOAD)
    async def _reload(self) -> Response:
        """Apply what `econode share` has changed in config.toml."""
        sharing = self._node.services[Sharing]
        await sharing.reload()
        return answer(sharing.describe())

    @handles(routes.PAUSE)
    async def _pause(self, request: Request) -> Response:
        """Pause or resume all that this node sells, as `econode share pause` and `resume` do."""
        sharing = self._node.services[Sharing]
        await sharing.set_pause(parse(await request.body(), PauseOrder))
        return answer(sharing.describe())

    @handles(routes.TRUSTED)
    async def _list_trusted(self) -> Response:
        """List the sellers that `econode peers --trust` has named."""
        return answer(Trusted(self._node.services[Offers].sharing.trusted))
