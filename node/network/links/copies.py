"""Notices that a copy of this node's home is running, and helps peers to notice theirs.

`protocols/network/copies.py` explains the tokens. They travel on a stream of their own, which peers
of earlier releases decline.
"""

import logging
import secrets
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import trio

from node.logger.lines import about
from node.machine.beat import await_beat
from node.machine.clock import read_timer_ms
from node.network.links.host import Libp2pHost
from node.network.links.link import RESET_SECONDS_MAX
from node.network.links.peer_ids import read_public_key
from node.network.links.yamux import shield_for
from protocols.network.copies import FIRST_TOKEN, NONCE_BYTES, TOKEN_BYTES, CopyCheck

logger = logging.getLogger("econode.links")

POLL_SECONDS = 2.0
REPEAT_SECONDS = 10.0
"""The pause between two comparisons of a peer's connections. It doubles while some fail."""
ALARM_MS = 60_000
"""The alarm lasts this long after the latest proof."""
_STREAM_SECONDS = 10.0
_COMPARED_AT_ONCE = 8
_ALARM = (
    "a copy of this home is running with the same key, as after cloning a machine, and the two take"
    " each other's connections. Stop one of them, and let its machine join with a new home"
)


class CopyDetector:
    """Answers peers' tokens, and carries tokens between the connections of each allowed peer."""

    def __init__(
        self, host: Libp2pHost, protocol: str, check: CopyCheck, allow: Callable[[bytes], bool]
    ) -> None:
        self._host = host
        self.protocol = protocol
        self._check = check
        self._allow = allow
        self._limiter = trio.CapacityLimiter(_COMPARED_AT_ONCE)

    def is_copy_running(self) -> bool:
        seen_ms = self._check.copy_seen_ms
        return seen_ms is not None and read_timer_ms() < seen_ms + ALARM_MS

    def list_alarms(self) -> list[str]:
        return [_ALARM] if self.is_copy_running() else []

    async def answer(self, _peer: bytes, stream: Any) -> None:
        """Respond to a token with the next one, and with whether a copy is known."""
        # libp2p has many errors for a stream that ends, and the peer asks again after any.
        with trio.move_on_after(_STREAM_SECONDS), suppress(Exception):
            token = await _read_exactly(stream, TOKEN_BYTES)
            was_known = self.is_copy_running()
            token = self._check.answer(token, secrets.token_bytes(NONCE_BYTES), read_timer_ms())
            if self.is_copy_running() and not was_known:
                logger.error("ALARM: %s", _ALARM, extra=about("home_copied"))
            await stream.write(token + bytes([self.is_copy_running()]))
            await stream.read(1)  # an earlier reset could overtake the response

    async def run(self) -> None:
        """Compare each set of connections from one key for as long as that set lasts."""
        scopes: dict[tuple[Any, ...], trio.CancelScope] = {}
        async with trio.open_nursery() as nursery:
            while True:
                await await_beat(POLL_SECONDS)
                present = self._list_duplicate_connections()
                for connections in scopes.keys() - present:
                    scopes.pop(connections).cancel()
                for connections in present - scopes.keys():
                    scopes[connections] = trio.CancelScope()
                    nursery.start_soon(self._keep_comparing, connections, scopes[connections])

    def _list_duplicate_connections(self) -> set[tuple[Any, ...]]:
        return {
            tuple(connections)
            for peer_id, connections in self._host.swarm.connections.items()
            if len(connections) > 1 and (key := read_public_key(peer_id)) and self._allow(key)
        }

    async def _keep_comparing(self, connections: tuple[Any, ...], scope: trio.CancelScope) -> None:
        pause_s = REPEAT_SECONDS
        with scope:
            while True:
                has_copy = await self._compare(connections)
                if has_copy is False:  # None means unknown, and is retried
                    break
                pause_s = REPEAT_SECONDS if has_copy else 2 * pause_s
                await trio.sleep(pause_s)

    async def _compare(self, connections: tuple[Any, ...]) -> bool | None:
        """Whether the connections lead to several processes; None if that is still unknown."""
        token = FIRST_TOKEN
        has_copy: bool | None = False
        async with self._limiter:
            # A token echoes only the one before it, so each pair must pass them back and forth.
            for other in connections[:-1]:
                for connection in (other, connections[-1], other, connections[-1]):
                    response = await self._exchange_token(connection, token)
                    if response is None:
                        if not has_copy:
                            has_copy = None
                        break
                    token = response[:TOKEN_BYTES]
                    reports_copy = response[TOKEN_BYTES]
                    if reports_copy:
                        has_copy = True
        return has_copy

    async def _exchange_token(self, connection: Any, token: bytes) -> bytes | None:
        with trio.move_on_after(_STREAM_SECONDS), suppress(Exception):  # declined, or ended
            stream = await self._host.open_stream(connection, self.protocol)
            try:
                await stream.write(token)
                return await _read_exactly(stream, TOKEN_BYTES + 1)
            finally:
                with shield_for(RESET_SECONDS_MAX):
                    await stream.reset()
        return None


async def _read_exactly(stream: Any, size: int) -> bytes:
    data = b""
    while len(data) < size:
        if not (part := await stream.read(size - len(data))):
            raise EOFError
        data += part
    return data
