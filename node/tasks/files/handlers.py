"""Handlers of the routes about files."""

from typing import Annotated

from fastapi import Query, Request, Response
from fastapi.responses import StreamingResponse

from crdt.facts.tasks import FileRef
from node.api.bodies import answer, parse
from node.api.checks import PAGE_MAX, Amount, CommitteeName, Cursor, Limit
from node.api.handlers.base import Handlers, handles
from node.machine.large_reads import allow_large_reads
from node.problem import Problem
from node.routes.route import BYTES
from node.tasks.files import routes, schemas
from node.tasks.files.service import FileService
from protocols.genesis import MAIN_COMMITTEE

_DIGEST = "^[0-9a-f]{64}$"


class FileHandlers(Handlers):
    """Handles the API requests that upload, fetch, download, list and remove files."""

    @handles(routes.LIST)
    async def _list(self, limit: Limit = PAGE_MAX, cursor: Cursor = None) -> Response:
        """List the files that this node holds for tasks, sorted by root."""
        return answer(self._node.services[FileService].list_files(limit, cursor))

    @handles(routes.PUT)
    async def _put(
        self,
        request: Request,
        sealed: bool = False,
        mark: Annotated[str | None, Query(pattern=_DIGEST)] = None,
    ) -> Response:
        """Upload a file that tasks can name, as a stream with a Content-Length.

        With `sealed`, the node encrypts it, and only sealed tasks can name it.
        """
        if (length := request.headers.get("content-length")) is None:
            raise Problem("invalid-request", "the upload of a file needs a Content-Length header")
        service = self._node.services[FileService]
        with allow_large_reads():
            return answer(await service.put(request.stream(), int(length), sealed, mark))

    @handles(routes.GET)
    async def _get(
        self, root: Annotated[str, Query(pattern=_DIGEST)], size_bytes: Amount
    ) -> Response:
        """Download a file that this node holds, decrypted if this account sealed it."""
        pieces = self._node.services[FileService].read(FileRef(bytes.fromhex(root), size_bytes))
        return StreamingResponse(pieces, media_type=BYTES)

    @handles(routes.REMOVE)
    async def _remove(
        self, root: Annotated[str, Query(pattern=_DIGEST)], size_bytes: Amount
    ) -> Response:
        """Delete this node's copy of a file, unless an open task or a transfer needs it."""
        file = FileRef(bytes.fromhex(root), size_bytes)
        return answer(self._node.services[FileService].remove(file))

    @handles(routes.ANNOUNCE)
    async def _announce(self, request: Request, sealed: bool = False) -> Response:
        """Ask whether a file was uploaded before, and else make room for it."""
        body = parse(await request.body(), schemas.UploadRequest)
        return answer(self._node.services[FileService].announce(body, sealed))

    @handles(routes.FETCH)
    async def _fetch(
        self, request: Request, brief: bool = False, patient: bool = False
    ) -> Response:
        """Fetch a file from its holders to this node. Repeat the request until it is `whole`.

        The response comes within 20 seconds; with `brief`, within one, to show progress. With
        `patient`, the fetch does not fail while its holders are unreachable.
        """
        body = parse(await request.body(), schemas.FetchRequest)
        return answer(await self._node.services[FileService].fetch(body, brief, patient))

    @handles(routes.INPUTS)
    async def _inputs(
        self,
        capability: Annotated[str, Query(min_length=1, max_length=160)],
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Ask whether a capability is a command that takes its input as a file."""
        return answer(schemas.FileInputs(self._node.at(committee).takes_files(capability)))
