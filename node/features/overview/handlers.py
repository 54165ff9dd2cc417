"""The handler of the owner's overview."""

from fastapi import Response

from node.api.bodies import answer
from node.api.handlers.base import Handlers, handles
from node.features.overview import routes
from node.features.overview.service import Overviews


class OverviewHandlers(Handlers):
    """Answers the route of the owner's overview."""

    @handles(routes.SHOW)
    async def _show(self) -> Response:
        """Get this node's credits over the last week, what it sells, and the tasks that failed or
        wait for its owner."""
        node = self._node
        overviews = node.services[Overviews]
        return answer(await overviews.show(lambda name, id_: node.at(name).history.find_task(id_)))
