"""HTTP handlers of the local API for webhooks. Only the node's owner may use them."""

from typing import Annotated

from fastapi import Path, Request, Response

from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, CommitteeName, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.extras.hooks import routes
from node.extras.hooks.book import HookBook
from node.extras.hooks.schemas import HookMade, HookOrder, Hooks
from node.pages import cut_page
from node.tasks.jobs.service import Jobs
from protocols.genesis import MAIN_COMMITTEE

HookName = Annotated[str, Path(min_length=1, max_length=64, description="The webhook's name.")]


class HookHandlers(Handlers):
    """Handles the API requests that add, list and remove webhooks."""

    @handles(routes.ADD)
    async def _add(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Add a webhook: a URL to which the node posts future events of the log, or of its jobs.

        The body is a `HookOrder`. A repeat with the same `Idempotency-Key` returns the secret again
        until the node stops.
        """
        order = parse(await request.body(), HookOrder)
        status = await self._node.at(committee).status()
        ends = await self._node.services[Jobs].list_ends(0) if "jobs" in order.topics else []
        job_end = max((number for number, _ in ends), default=0)
        secret, hook = await self._node.services[HookBook].add(
            order, status.committee_name, status.position + 1, job_end
        )
        return answer(HookMade(secret=secret, hook=hook))

    @handles(routes.LIST)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List the webhooks and their delivery progress."""
        found = self._node.services[HookBook].list()
        page, following = cut_page(found, lambda each: each.name, limit, cursor)
        return answer(Hooks(hooks=page, next=following))

    @handles(routes.REMOVE)
    async def _remove(self, name: HookName) -> Response:
        """Remove a webhook."""
        return answer(await self._node.services[HookBook].remove(name))
