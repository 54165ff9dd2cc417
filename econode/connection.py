"""What `econode.connect` returns: a blocking node, which also opens `with` and `async with`."""

import hashlib
import os
from collections.abc import Generator
from functools import cached_property
from ssl import SSLContext
from typing import Any

from econode.address import make_place
from econode.async_node import AsyncNode
from econode.authorities import make_context
from econode.caller import Caller
from econode.node import Node
from econode.transport import Blocking, Transport, Waiting, finish


class Connection(Node):
    """A `Node` that connects at its first call. `with` connects at once and closes at the block's
    end; `async with` and `await` give an `AsyncNode`."""

    def __init__(
        self,
        home: str | os.PathLike[str] | None,
        url: str | None,
        token: str | None,
        committee: str,
        ca_file: str | os.PathLike[str] | None = None,
    ) -> None:
        self._place = make_place(home, url, token)
        self._committee, self._ca_file = committee, ca_file
        self._entered: list[Caller] = []

    @cached_property
    def _caller(self) -> Caller:  # type: ignore[override]
        return finish(self._open(Blocking(self._choose_trust())))

    @cached_property
    def _node(self) -> AsyncNode:  # type: ignore[override]
        return AsyncNode(self._caller)

    @property
    def asker(self) -> bytes:
        """Tells connections with different tokens apart, without showing a token."""
        return hashlib.sha256((self._place.token or "").encode()).digest()

    def close(self) -> None:
        """Close the connections that calls outside a block have opened."""
        if "_caller" in vars(self):
            finish(self._caller.close())

    def __await__(self) -> Generator[Any, None, AsyncNode]:
        return AsyncNode((yield from self._open(Waiting(self._choose_trust())).__await__()))

    async def __aenter__(self) -> AsyncNode:
        self._entered.append(await self._open(Waiting(self._choose_trust())))
        return AsyncNode(self._entered[-1])

    async def __aexit__(self, *_: object) -> None:
        await self._entered.pop().close()

    def __enter__(self) -> Node:
        self._entered.append(finish(self._open(Blocking(self._choose_trust()))))
        return Node(self._entered[-1])

    def __exit__(self, *_: object) -> None:
        finish(self._entered.pop().close())

    def _choose_trust(self) -> SSLContext | bool:
        """Only plain http goes without certificates, which take 30 ms to read."""
        is_plain = (self._place.url or "http://").lower().startswith("http://")
        return False if is_plain else make_context(self._ca_file)

    async def _open(self, transport: Transport) -> Caller:
        caller = Caller(self._place.find, transport, self._committee)
        try:
            await caller.open()
        except BaseException:  # a cancelled block, too, leaves no connection open
            await caller.close()
            raise
        return caller
