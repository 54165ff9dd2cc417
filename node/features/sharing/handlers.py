"""The HTTP handler that applies changed settings for sharing this machine."""

from fastapi import Response

from node.agents.offers import Offers
from node.api.bodies import answer
from node.api.handlers.base import Handlers, handles
from node.features.sharing import routes
from node.features.sharing.service import Sharing
from node.schemas.service import Trusted


class SharingHandlers(Handlers):
    """Handles the HTTP request that reloads the settings for sharing."""

    @handles(routes.RELOAD)
    async def _reload(self) -> Response:
        """Apply what `econode share` has changed in config.toml."""
        sharing = self._node.services[Sharing]
        await sharing.reload()
        return answer(sharing.describe())

    @handles(routes.TRUSTED)
    async def _list_trusted(self) -> Response:
        """List the sellers that `econode peers --trust` has named."""
        return answer(Trusted(self._node.services[Offers].sharing.trusted))
