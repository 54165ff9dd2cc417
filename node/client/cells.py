"""A synchronous client of the API's routes for cells: small values that a committee stores."""

from node.client.http import HttpClient
from node.features.extras.cells import routes, schemas
from node.schemas.operations import Executed


class CellClient:
    """Has one method for each of these routes. An error response is raised as a `Problem`.

    Each cell belongs to an account, its `owner`; None means the node's own account.
    """

    def __init__(self, client: HttpClient) -> None:
        self._client = client

    def list(self, owner: str | None = None) -> schemas.Cells:
        return self._client.call_pages(routes.LIST, "cells", owner=owner)

    def get(
        self, name: str, owner: str | None = None, changed_from: int | None = None
    ) -> schemas.Cell:
        """Read a cell.

        With `changed_from`, wait until its revision differs, or for a limited time.
        """
        params = {"name": name, "owner": owner, "changed_from": changed_from}
        return self._client.call(routes.GET, **params)

    def write(
        self,
        name: str,
        value: bytes,
        owner: str | None = None,
        expected: int | None = None,
        lasts_ms: int = 0,
    ) -> schemas.CellWritten:
        params = {"name": name, "owner": owner, "expected": expected, "lasts_ms": lasts_ms}
        return self._client.call(routes.WRITE, value, **params)

    def delete(
        self, name: str, owner: str | None = None, expected: int | None = None
    ) -> schemas.CellWritten:
        params = {"name": name, "owner": owner, "expected": expected}
        return self._client.call(routes.DELETE, **params)

    def name_writer(self, writer: str, may_write: bool) -> Executed:
        """Grant or revoke an account's write access to this account's cells."""
        body = schemas.CellWriter(writer=writer, may_write=may_write)
        return self._client.call(routes.NAME, body)
