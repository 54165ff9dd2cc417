"""The local API's routes about hooks: for the owner alone."""

from typing import Annotated

from fastapi import Path, Request, Response

from node.api.bodies import AddRoute, answer, parse
from node.api.checks import PAGE_MAX, CommitteeName, Cursor, Limit
from node.api.node_service import NodeService
from node.features.hooks.schemas import Hook, HookMade, HookOrder, Hooks
from node.pages import cut_page
from protocols.genesis import MAIN_COMMITTEE

HookName = Annotated[str, Path(min_length=1, max_length=64, description="As the list has it.")]


class HookRoutes:
    """Handlers over `node`; `add` registers them."""

    def __init__(self, node: NodeService) -> None:
        self._node = node

    def add(self, route: AddRoute) -> None:
        route("POST", "/v1/hooks", self._add, HookMade, body=HookOrder)
        route("GET", "/v1/hooks", self._list, Hooks, problems=(409,))
        route("DELETE", "/v1/hooks/{name}", self._remove, Hook)

    async def _add(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Send the committee's events to a URL from now on (body: HookOrder). A repetition with
        the same Idempotency-Key gets the secret again until the node stops."""
        order = parse(await request.body(), HookOrder)
        status = await self._node.at(committee).status()
        secret, hook = await self._node.hooks.add(order, status.committee_name, status.position + 1)
        return answer(HookMade(secret=secret, hook=hook))

    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """Where events are sent, and how far each hook is."""
        found = self._node.hooks.list()
        page, following = cut_page(found, lambda each: each.name, limit, cursor)
        return answer(Hooks(hooks=page, next=following))

    async def _remove(self, name: HookName) -> Response:
        """Send no more events there."""
        return answer(await self._node.hooks.remove(name))
