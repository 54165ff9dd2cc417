"""HTTP handlers of the local API for cells, which are small named values that a committee
replicates."""

from typing import Annotated

import msgspec
from fastapi import Query, Request, Response
from pydantic import BeforeValidator

from crdt.facts.cells import NAME_CHARS_MAX, NAME_PATTERN, VALUE_BYTES_MAX
from identity.schema import U63_MAX
from node.api.bodies import answer, parse
from node.api.checks import (
    PAGE_MAX,
    CommitteeName,
    Cursor,
    Limit,
    PeerId,
    Proof,
    check_digits,
    check_peer,
    invalid,
)
from node.api.handlers.base import Handlers, handles
from node.extras.cells import routes, schemas
from node.extras.cells.service import CellService
from node.pages import cut_page
from protocols.genesis import MAIN_COMMITTEE

WAIT_S_MAX = 30
LASTS_MS_MAX = 366 * 24 * 3600 * 1000

_Name = Annotated[
    str,
    Query(max_length=NAME_CHARS_MAX, pattern=f"{NAME_PATTERN}$", description="The cell's name."),
]
_Revision = Annotated[
    int | None,
    Query(ge=0, le=U63_MAX, description="The cell's current revision; 0 if it does not exist."),
    BeforeValidator(check_digits),
]


class CellHandlers(Handlers):
    """Handles the API requests that list, read, write and delete cells (small named values that a
    committee replicates), and that grant write access to them."""

    def _get_cells(self, committee: str) -> CellService:
        return self._node.at(committee).services[CellService]

    @handles(routes.LIST)
    async def _list(
        self,
        owner: PeerId | None = None,
        limit: Limit = PAGE_MAX,
        cursor: Cursor = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """List the cells (small replicated values) of `owner`, and the accounts that may write
        them. The default owner is this node."""
        found = await self._get_cells(committee).list(_check(owner))
        page, following = cut_page(found.cells, lambda cell: cell.name, limit, cursor)
        return answer(msgspec.structs.replace(found, cells=page, next=following))

    @handles(routes.GET)
    async def _get(
        self,
        name: _Name,
        owner: PeerId | None = None,
        changed_from: _Revision = None,
        seconds: Annotated[int, Query(ge=0, le=WAIT_S_MAX), BeforeValidator(check_digits)] = 20,
        proof: Proof = False,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Read a cell, which is a small named value that the committee replicates.

        With `changed_from`, wait up to `seconds` until the cell's revision differs from
        `changed_from`. With `proof`, get a proof of the cell's last change.
        """
        at = self._node.at(committee)
        found = await at.services[CellService].get(_check(owner), name, changed_from, seconds)
        if proof:
            id_ = f"{found.owner}/{name}"
            return answer(await self._node.proofs.prove(at.get_id(), "cell", id_))
        return answer(found)

    @handles(routes.WRITE)
    async def _write(
        self,
        request: Request,
        name: _Name,
        owner: PeerId | None = None,
        expected: _Revision = None,
        lasts_ms: Annotated[int, Query(ge=0, le=LASTS_MS_MAX), BeforeValidator(check_digits)] = 0,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Write the request's body to a cell, which is a small named value that the committee
        replicates.

        With `expected`, write only if the cell has that revision. The cell expires after `lasts_ms`
        unless it is written again; 0 means never.
        """
        value = await request.body()
        if len(value) > VALUE_BYTES_MAX:
            raise invalid("the value", f"at most {VALUE_BYTES_MAX} bytes")
        cells = self._get_cells(committee)
        return answer(await cells.write(_check(owner), name, value, expected, lasts_ms))

    @handles(routes.DELETE)
    async def _delete(
        self,
        name: _Name,
        owner: PeerId | None = None,
        expected: _Revision = None,
        committee: CommitteeName = MAIN_COMMITTEE,
    ) -> Response:
        """Delete a cell (a small replicated value). If `expected` is given, the cell must have that
        revision number."""
        cells = self._get_cells(committee)
        return answer(await cells.write(_check(owner), name, None, expected))

    @handles(routes.NAME)
    async def _name(self, request: Request, committee: CommitteeName = MAIN_COMMITTEE) -> Response:
        """Grant or revoke an account's write access to this node's cells (small replicated
        values)."""
        wanted = parse(await request.body(), schemas.CellWriter)
        check_peer("writer", wanted.writer)
        cells = self._get_cells(committee)
        return answer(await cells.name_writer(wanted.writer, wanted.may_write))


def _check(owner: str | None) -> str | None:
    return None if owner is None else check_peer("owner", owner)
