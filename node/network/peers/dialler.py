"""Dials the addresses that peers claim for themselves, at a rate so low that a false address cannot
be used to flood a third party."""

from collections.abc import Awaitable, Callable, Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass

import trio

from node.network.links.rate import RateLimit
from node.network.links.swarm import DialError
from protocols.bounded import put_newest

DIALS_PER_SECOND_MAX = 0.5
DIALS_BURST_MAX = 8
PAUSE_SECONDS_MIN, PAUSE_SECONDS_MAX = 2.0, 60.0
"""The bounds of the pause between two attempts to dial one peer. The pause doubles with each
attempt, and is not reset when the peer announces new addresses.
"""
FORGET_SECONDS = 1_800.0
"""If a peer was not dialled for this long, its backoff starts again at the shortest pause."""
PEERS_MAX = 512


@dataclass(slots=True)
class _Attempts:
    count: int = 0
    last_dialled_at: float = 0.0
    pause_s: float = 0.0


class Dialler:
    """Dials peers with a rate limit and a backoff. `connect` makes one attempt at a peer's address,
    and raises DialError."""

    def __init__(self, connect: Callable[[bytes, str], Awaitable[None]]) -> None:
        self._connect = connect
        self._rate = RateLimit(DIALS_PER_SECOND_MAX, DIALS_BURST_MAX)
        self._attempts: dict[bytes, _Attempts] = {}
        self._dialling: set[bytes] = set()

    def dial(
        self, nursery: trio.Nursery, candidates: Mapping[bytes, Sequence[str]], wanted: int
    ) -> None:
        """Start dialling candidates until `wanted` attempts are in progress. Candidates that were
        tried less often come first; ties keep the order of `candidates`.
        """
        now = trio.current_time()
        self._attempts = {
            peer: attempts
            for peer, attempts in self._attempts.items()
            if now < attempts.last_dialled_at + FORGET_SECONDS
        }
        history = {peer: self._attempts.get(peer) or _Attempts() for peer in candidates}
        for peer in sorted(history, key=lambda peer: history[peer].count):
            attempts = history[peer]
            addresses = candidates[peer]
            is_backing_off = attempts.count and now < attempts.last_dialled_at + attempts.pause_s
            if is_backing_off or peer in self._dialling or not addresses:
                continue
            if len(self._dialling) >= wanted or not self._rate.take(now):
                return
            self._dialling.add(peer)
            nursery.start_soon(self._dial_once, peer, addresses[attempts.count % len(addresses)])
            pause_s = min(max(2 * attempts.pause_s, PAUSE_SECONDS_MIN), PAUSE_SECONDS_MAX)
            put_newest(self._attempts, peer, _Attempts(attempts.count + 1, now, pause_s), PEERS_MAX)

    def reset_backoff(self, peer: bytes) -> None:
        """Reset a peer's backoff, so that it can be dialled at once."""
        self._attempts.pop(peer, None)

    async def _dial_once(self, peer: bytes, address: str) -> None:
        try:
            with suppress(DialError):  # the peer is tried again after its pause
                await self._connect(peer, address)
        finally:
            self._dialling.discard(peer)
