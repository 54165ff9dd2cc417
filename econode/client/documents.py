"""The client of shared documents: counters, sets, maps and texts whose changes merge.

A document belongs to a space, a shared memory of which each member node holds a full copy. Members
change their copies independently, and the changes merge without conflicts.
"""

from collections.abc import AsyncGenerator, Mapping
from contextlib import aclosing
from typing import Any

from econode import responses
from econode.client.caller import ApiCaller
from econode.client.memory import AsyncMemory, check_copies


class AsyncDocument:
    """Async client of one shared document, as `node.document(NAME, SPACE)`. Each change is on
    this node's disk when its call returns."""

    def __init__(self, caller: ApiCaller, name: str, space: str) -> None:
        self._caller = caller
        self._params = {"space": space, "name": name}

    async def read(self, *, after: str | None = None) -> responses.DocumentShown:
        """Read this node's copy. A document that nobody wrote to is empty.

        Args:
            after: First wait until the change with this id has arrived. Default: do not wait.

        Returns:
            Its `counters`, `sets`, `maps`, `conflicts`, `texts` and `version`.
        """
        content: responses.DocumentShown = await self._caller.ask_json(
            "GET", "/v1/documents/content", {**self._params, "after": after}
        )
        return content

    async def watch(self) -> AsyncGenerator[responses.DocumentShown, None]:
        """Follow the document.

        Yields:
            Its content, at once and after changes.
        """
        version = None
        async with aclosing(AsyncMemory(self._caller, self._params["space"]).changes()) as changes:
            async for _ in changes:
                content = await self.read()
                if content["version"] != version:
                    version = content["version"]
                    yield content

    async def yjs(self, *, after: str | None = None) -> bytes:
        """Read this node's copy as a Yjs update.

        Args:
            after: As for `read`. Default: do not wait.

        Returns:
            An update for an empty Y.Doc, with the maps `counters`, `sets`, `maps` and `texts`.
        """
        params = {**self._params, "after": after}
        return (await self._caller.send("GET", "/v1/documents/yjs", params)).content

    async def count(self, field: str, amount: int = 1, *, copies: int = 0) -> str:
        """Add to a counter. Concurrent amounts are summed.

        Args:
            field: The counter's name.
            amount: An integer, which may be negative. Default: 1.
            copies: Wait until so many other members hold the change. Default: 0.

        Returns:
            The change's id.

        Raises:
            TooFewCopies: Too few members confirmed it within 20 seconds.
        """
        return await self._edit("counter", field, copies, amount=amount)

    async def add(self, field: str, *members: Any, copies: int = 0) -> str:
        """Add to a set. Adding wins over a concurrent `discard`.

        Args:
            field: The set's name.
            *members: JSON values.
            copies: As for `count`. Default: 0.

        Returns:
            The change's id.
        """
        return await self._edit("set", field, copies, add=members)

    async def discard(self, field: str, *members: Any, copies: int = 0) -> str:
        """Take members out of a set.

        Args:
            field: The set's name.
            *members: JSON values.
            copies: As for `count`. Default: 0.

        Returns:
            The change's id.
        """
        return await self._edit("set", field, copies, discard=members)

    async def put(
        self, field: str, values: Mapping[str, Any], *, copies: int = 0, expected: str | None = None
    ) -> str:
        """Give keys of a map values. Concurrent values are all kept, until the next `put`.

        Args:
            field: The map's name.
            values: JSON values by key.
            copies: As for `count`. Default: 0.
            expected: Only if this node's copy has this `version`. Default: any.

        Returns:
            The change's id.
        """
        return await self._edit("map", field, copies, expected, put=dict(values))

    async def delete(self, field: str, *keys: str, copies: int = 0) -> str:
        """Delete keys of a map. A concurrent `put` wins.

        Args:
            field: The map's name.
            *keys: The keys.
            copies: As for `count`. Default: 0.

        Returns:
            The change's id.
        """
        return await self._edit("map", field, copies, delete=keys)

    async def write(
        self,
        field: str,
        text: str,
        *,
        at: int | None = None,
        delete: int = 0,
        copies: int = 0,
        expected: str | None = None,
    ) -> str:
        """Insert into a text, or delete from it.

        Args:
            field: The text's name.
            text: What to insert.
            at: The position, as an index of the Python string. Default: the end.
            delete: How many characters to delete from there. Default: 0.
            copies: As for `count`. Default: 0.
            expected: Only if this node's copy has this `version`, so that `at` still means the same
                place. Default: any.

        Returns:
            The change's id.
        """
        return await self._edit("text", field, copies, expected, insert=text, at=at, delete=delete)

    async def forget(self) -> None:
        """Have every member erase the document. Only an editor or its only author may ask."""
        await self._caller.ask_json("DELETE", "/v1/documents", self._params)

    async def _edit(
        self, kind: str, field: str, copies: int, expected: str | None = None, **edit: Any
    ) -> str:
        edit |= {"kind": kind, "field": field}
        body = {"edit": edit, "copies": copies, "expected": expected}
        response = await self._caller.ask_json(
            "POST", "/v1/documents/edits", self._params, body=body
        )
        check_copies(response["ids"], copies, response["copies"])
        return str(response["ids"][0])
