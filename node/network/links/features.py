"""Finds out whether a peer supports optional messages, which older releases count as faults.

A node announces such a feature by accepting a libp2p protocol id with its name. The stream carries
no data: negotiating it is the whole test, and a peer without the feature declines at no cost.
"""

from typing import Any
from weakref import WeakKeyDictionary

import trio

from node.network.links.host import Libp2pHost
from node.network.links.link import RESET_SECONDS_MAX
from node.network.links.yamux import shield_for

ASK_AGAIN_SECONDS = 10.0
"""How long a refusal is cached. It may be wrong: a busy peer may have reset the stream."""


class Features:
    """Announces and probes features. `prefix` begins the protocol ids of this network."""

    def __init__(self, host: Libp2pHost, prefix: str) -> None:
        self._host = host
        self._prefix = prefix
        self._cache: WeakKeyDictionary[Any, dict[str, tuple[bool, float]]] = WeakKeyDictionary()
        """For each connection and feature: whether the peer has it, and when that expires."""
        self._probe_locks: WeakKeyDictionary[Any, trio.Lock] = WeakKeyDictionary()

    def announce(self, feature: str) -> None:
        self._host.serve(f"{self._prefix}/{feature}", _accept_probe)

    async def ask(self, peer: bytes, feature: str) -> bool | None:
        """Whether the peer has the feature; None if it is not connected."""
        connection = self._host.get_connection(peer)
        if connection is None:
            return None
        cached = self._cache.setdefault(connection, {})
        async with self._probe_locks.setdefault(connection, trio.Lock()):
            is_supported, expires_at = cached.get(feature, (False, float("-inf")))
            if expires_at < trio.current_time():
                is_supported = await self._negotiate(connection, feature)
                seconds = float("inf") if is_supported else ASK_AGAIN_SECONDS
                cached[feature] = is_supported, trio.current_time() + seconds
        return None if connection.is_closed else is_supported

    async def _negotiate(self, connection: Any, feature: str) -> bool:
        try:
            stream = await self._host.open_stream(connection, f"{self._prefix}/{feature}")
        except Exception:  # declined, or one of libp2p's many ways to say that the link ended
            return False
        with shield_for(RESET_SECONDS_MAX):
            await stream.reset()
        return True


async def _accept_probe(stream: Any) -> None:
    """Accept a peer's probe for a feature. The stream is first closed and only later reset, because
    an immediate reset could overtake the negotiation's answer.
    """
    with trio.move_on_after(RESET_SECONDS_MAX):
        await stream.close()
        await stream.read(1)
    await stream.reset()
