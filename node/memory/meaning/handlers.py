"""HTTP handlers of the local API for search by meaning."""

from fastapi import Response

from node.api.bodies import answer
from node.api.handlers.base import Handlers, handles
from node.memory.meaning import routes
from node.memory.meaning.service import Meaning


class MeaningHandlers(Handlers):
    """Handles the HTTP requests about the embedding model."""

    @handles(routes.SHOW)
    async def _show(self) -> Response:
        """Show the embedding model that searches notes by meaning, and its progress."""
        return answer(await self._node.services[Meaning].describe())

    @handles(routes.RELOAD)
    async def _reload(self) -> Response:
        """Use the embedding model that `econode memory model` left in the home, or none."""
        await self._node.services[Meaning].load()
        return answer(await self._node.services[Meaning].describe())
