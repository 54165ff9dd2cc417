"""HTTP handlers of the local API for shared documents."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer, give_bytes, parse
from node.api.checks import PAGE_MAX, Limit
from node.api.handlers.base import Handlers, handles
from node.extras.documents import routes, schemas
from node.extras.documents.service import Documents
from node.memory.handlers import After, SpaceQuery
from node.memory.schemas import PRIVATE
from node.pages import cut_page
from protocols.memory.notes import LABEL_CHARS_MAX

_Name = Annotated[
    str, Query(min_length=1, max_length=LABEL_CHARS_MAX, description="The document's name.")
]
_Cursor = Annotated[
    str | None,
    Query(min_length=1, max_length=LABEL_CHARS_MAX, description="The previous page's `next`."),
]


class DocumentHandlers(Handlers):
    """Handles the API requests that list, read, edit and erase shared documents."""

    @handles(routes.LIST)
    async def _list(
        self, space: SpaceQuery = PRIVATE, limit: Limit = PAGE_MAX, cursor: _Cursor = None
    ) -> Response:
        """List the shared documents of a space."""
        names = await self._node.services[Documents].list_names(space)
        return answer(schemas.DocumentNames(*cut_page(names, str, limit, cursor)))

    @handles(routes.SHOW)
    async def _show(
        self, name: _Name, space: SpaceQuery = PRIVATE, after: After = None
    ) -> Response:
        """Read this node's copy of a shared document. One that nobody wrote to is empty."""
        return answer(await self._node.services[Documents].show(space, name, after))

    @handles(routes.YJS)
    async def _yjs(self, name: _Name, space: SpaceQuery = PRIVATE, after: After = None) -> Response:
        """Read a shared document as an update for an empty Yjs document."""
        return give_bytes(await self._node.services[Documents].show_yjs(space, name, after))

    @handles(routes.EDIT)
    async def _edit(self, request: Request, name: _Name, space: SpaceQuery = PRIVATE) -> Response:
        """Change a counter, set, map or text of a shared document."""
        order = parse(await request.body(), schemas.DocumentEdit)
        return answer(await self._node.services[Documents].edit(space, name, order))

    @handles(routes.FORGET)
    async def _forget(self, name: _Name, space: SpaceQuery = PRIVATE) -> Response:
        """Have every member erase a shared document. Only an editor or its only author may."""
        return answer(await self._node.services[Documents].forget(space, name))
