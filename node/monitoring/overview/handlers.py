"""The HTTP handlers of the owner's overview of credits, offers and tasks."""

from fastapi import Response
from msgspec.structs import replace

from node.api.bodies import answer
from node.api.handlers.base import Handlers, handles
from node.grants.makers import is_foreign_task
from node.grants.purse import ASKER
from node.monitoring.overview import routes
from node.monitoring.overview.schemas import Access
from node.monitoring.overview.service import Overviews
from node.schemas.tasks import Task
from node.tasks.history.service import HistoryService


class OverviewHandlers(Handlers):
    """Handles the HTTP requests for the owner's overview."""

    @handles(routes.SHOW)
    async def _show(self) -> Response:
        """Get this node's credits over the last week, what it sells, and the tasks that failed or
        wait for its owner."""
        return answer(await self._node.services[Overviews].show(self._find_task))

    @handles(routes.ACCESS)
    async def _show_access(self) -> Response:
        """Get the right of this request's token, so that a page offers only what it may do."""
        asker = ASKER.get()
        return answer(Access("owner" if asker is None else asker.grant.may))

    async def _find_task(self, committee: str, task: bytes) -> Task | None:
        served = self._node.at(committee)
        found = await served.services[HistoryService].find_task(task)
        if found and found.state == "delivered":
            return replace(found, foreign=await is_foreign_task(served.place, task))
        return found
