"""The object that `econode.connect` returns, for both blocking and async programs."""

import hashlib
import logging
import os
from collections.abc import Generator
from copy import copy
from functools import cached_property
from ssl import SSLContext
from typing import Any

from econode.async_node import AsyncNode
from econode.client.address import make_place
from econode.client.authorities import make_context
from econode.client.caller import ApiCaller
from econode.client.transport import AsyncTransport, BlockingTransport, finish
from econode.node import Node


class Connection(Node):
    """A client of a node (a `Node`) that connects at its first call. Get one from
    `econode.connect`.

    `with` connects at once, yields a `Node` and disconnects at the end of the block. `async with`
    does the same with an `AsyncNode`. `await` returns an `AsyncNode` that stays connected.

    Args:
        home: The node's home directory, or None for `$ECONODE_HOME`, or else `~/.econode`.
        url: The address of the node's HTTP API, or None for the node that runs in `home`.
        token: The bearer token for the API, or None as for `econode.connect`.
        committee: The name or id of the committee that calls go to, or None as for
            `econode.connect`.
        ca_file: A PEM file of the certificate authorities to trust for an `https` URL. Default: as
            for `econode.connect`.
    """

    def __init__(
        self,
        home: str | os.PathLike[str] | None,
        url: str | None,
        token: str | None,
        committee: str | None,
        ca_file: str | os.PathLike[str] | None = None,
    ) -> None:
        self._place = make_place(home, url, token)
        self._committee = committee
        self._ca_file = ca_file
        self._block_callers: list[ApiCaller] = []

    @cached_property
    def _caller(self) -> ApiCaller:  # type: ignore[override]
        return finish(self._open(BlockingTransport(self._make_tls_context())))

    @cached_property
    def _node(self) -> AsyncNode:  # type: ignore[override]
        return AsyncNode(self._caller)

    @property
    def asker(self) -> bytes:
        """A hash of the API token passed to `connect`. It identifies the user of this connection
        without exposing the token."""
        return hashlib.sha256((self._place.token or "").encode()).digest()

    def describe(self) -> dict[str, str | None]:
        """Return the arguments with which a process in another folder reaches the same node."""
        return {
            "home": os.path.abspath(self._place.home),
            "url": self._place.url,
            "token": self._place.token,
            "ca_file": os.path.abspath(self._ca_file) if self._ca_file else None,
        }

    def copy(self) -> "Connection":
        """Return a client of the same node that shares no HTTP connections with this one."""
        other = copy(self)
        other._block_callers = []
        for cached in ("_caller", "_node"):
            vars(other).pop(cached, None)
        return other

    def close(self) -> None:
        """Close the HTTP connections opened by calls outside a `with` block."""
        if "_caller" in vars(self):
            finish(self._caller.close())

    def __await__(self) -> Generator[Any, None, AsyncNode]:
        async_transport = AsyncTransport(self._make_tls_context())
        caller = yield from self._open(async_transport).__await__()
        return AsyncNode(caller)

    async def __aenter__(self) -> AsyncNode:
        self._block_callers.append(await self._open(AsyncTransport(self._make_tls_context())))
        return AsyncNode(self._block_callers[-1])

    async def __aexit__(self, *_: object) -> None:
        await self._block_callers.pop().close()

    def __enter__(self) -> Node:
        self._block_callers.append(finish(self._open(BlockingTransport(self._make_tls_context()))))
        return _WithBlockNode(self._block_callers[-1], self)

    def __exit__(self, *_: object) -> None:
        finish(self._block_callers.pop().close())

    def _make_tls_context(self) -> SSLContext | bool:
        """Return the TLS context for checking the node's certificate, or False if the node is
        reached over plain HTTP.

        Skipping the context saves the 30 ms that loading certificates takes.
        """
        is_plain = (self._place.url or "http://").lower().startswith("http://")
        return False if is_plain else make_context(self._ca_file)

    async def _open(self, transport: BlockingTransport | AsyncTransport) -> ApiCaller:
        caller = ApiCaller(self._place.find, transport, self._committee)
        caller.report_outages(_warn, BlockingTransport(transport.verify))
        try:
            await caller.open()
        except BaseException:  # also close the connection if the caller is cancelled
            await caller.close()
            raise
        return caller


class _WithBlockNode(Node):
    """The client of a `with` block."""

    def __init__(self, caller: ApiCaller, connection: Connection) -> None:
        super().__init__(caller)
        self._connection = connection


def _warn(text: str) -> None:
    logging.getLogger("econode").warning("%s", text)


def connect_anew(node: Node | None) -> Connection:
    """Return a new client of the same node as `node`, or of the default node if that is None. The
    new client stays usable after `node` is closed."""
    connection = node._connection if isinstance(node, _WithBlockNode) else node
    if connection is not None and not isinstance(connection, Connection):
        type_name = type(connection).__name__
        raise TypeError(f"expected `econode.connect()` as `node`, without `await`, got {type_name}")
    return (connection or Connection(home=None, url=None, token=None, committee=None)).copy()
