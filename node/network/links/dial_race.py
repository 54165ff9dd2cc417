"""Dials a peer's addresses together, and gives each a head start on the next (RFC 8305)."""

from collections import deque
from collections.abc import Sequence
from typing import Any

import trio

from node.network.links.host import Libp2pHost
from node.network.links.relayed import dial
from node.network.links.swarm import DialError, TurnedAway

HEAD_START_SECONDS = 0.25


async def dial_any(host: Libp2pHost, peer: bytes, addresses: Sequence[str]) -> Any:
    """Return the first connection to the peer, even an inbound one. Raises DialError."""
    return await _Race(host, peer, addresses).run()


class _Race:
    def __init__(self, host: Libp2pHost, peer: bytes, addresses: Sequence[str]) -> None:
        self._host = host
        self._peer = peer
        self._addresses = tuple(dict.fromkeys(addresses))
        self._handshakes: set[str] = set()
        self._errors: dict[str, DialError] = {}
        self._attempt_ended = trio.Event()
        self._connection: Any = None

    async def run(self) -> Any:
        untried = deque(self._addresses)
        async with trio.open_nursery() as nursery:
            while self._connection is None and len(self._errors) < len(self._addresses):
                # Finish a running handshake first: if two peers each dropped their own attempt for
                # the other's inbound connection, they would lose both.
                if not self._handshakes:
                    self._connection = self._host.get_connection(self._peer)
                    if self._connection is not None:
                        break
                    if untried:
                        nursery.start_soon(self._attempt, untried.popleft())
                self._attempt_ended = trio.Event()
                with trio.move_on_after(HEAD_START_SECONDS):
                    await self._attempt_ended.wait()
            nursery.cancel_scope.cancel()
        if self._connection is not None:
            return self._connection
        errors = [self._errors[address] for address in self._addresses]
        error_type = (
            TurnedAway if any(isinstance(error, TurnedAway) for error in errors) else DialError
        )
        raise error_type("; ".join(dict.fromkeys(map(str, errors))))

    async def _attempt(self, address: str) -> None:
        try:
            self._connection = await dial(
                self._host, self._peer, address, lambda: self._handshakes.add(address)
            )
        except DialError as error:
            self._errors[address] = error
        self._handshakes.discard(address)
        self._attempt_ended.set()
