"""HTTP handlers of the local API for application data: key-value pairs that each node publishes in
its own signed log."""

from typing import Annotated

from fastapi import Query, Request, Response

from node.api.bodies import answer
from node.api.checks import Cursor, Name, PeerId, check_peer
from node.api.feeds import feed_data
from node.api.handlers.base import Handlers, handles
from node.network.data import routes
from node.network.data.schemas import KEYS_PER_PAGE_MAX


class DataHandlers(Handlers):
    """Handles the API requests that publish, remove, read and watch the key-value pairs that nodes
    share for applications."""

    @handles(routes.SET)
    async def _set(self, request: Request, namespace: Name, key: Name) -> Response:
        """Publish the request's body as this node's value for a key, for all peers to read."""
        body = await request.body()
        return answer(await self._node.data.set(namespace, key, body))

    @handles(routes.REMOVE)
    async def _remove(self, namespace: Name, key: Name) -> Response:
        """Remove a value that this node published."""
        return answer(await self._node.data.set(namespace, key, None))

    @handles(routes.GET)
    async def _get(
        self, namespace: Name, key: Name, peer: PeerId | None = None, cursor: Cursor = None
    ) -> Response:
        """Get the values that all peers, or one, have published under a key."""
        _check_peer(peer)
        await self._node.fetch_log(peer)
        return answer(await self._node.data.get(namespace, key, peer, cursor))

    @handles(routes.LIST)
    async def _list(
        self,
        namespace: Name,
        peer: PeerId | None = None,
        cursor: Cursor = None,
        limit: Annotated[int, Query(ge=1, le=KEYS_PER_PAGE_MAX)] = 100,
    ) -> Response:
        """List the keys under which peers have published values in a namespace, for all peers or
        for one."""
        _check_peer(peer)
        await self._node.fetch_log(peer)
        return answer(await self._node.data.list(namespace, peer, cursor, limit))

    @handles(routes.WATCH)
    async def _watch(
        self,
        namespace: Name,
        key: Name,
        peer: PeerId | None = None,
        wildcard: Annotated[bool, Query(description="Whether `*` in `key` is any text.")] = False,
    ) -> Response:
        """Stream the values that peers have published under a key, and later changes to them, as
        Server-Sent Events.

        Each event is named `data` and holds a `DataChange`.
        """
        _check_peer(peer)
        return self._open_stream(feed_data(self._node.data, namespace, key, peer, wildcard))


def _check_peer(peer: str | None) -> None:
    if peer is not None:
        check_peer("peer", peer)
