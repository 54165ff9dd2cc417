"""Answers peers' requests for state snapshots, with a rate limit for each peer."""

from collections.abc import Mapping
from typing import TYPE_CHECKING

from protocols.messages import CHUNKS_PER_FETCH_MAX, AskState, FetchState, GiveState
from protocols.state_tree import StateTree
from protocols.step import ServeChunks, ServeOffer, Step

if TYPE_CHECKING:
    from protocols.pbft.core import Core

CHUNKS_PER_SECOND = 512
"""The most chunks served to one peer in a second: 32 MiB."""
BURST_CHUNKS = 8 * CHUNKS_PER_FETCH_MAX
OFFER_PAUSE_MS = 200

PEERS_MAX = 256
"""Peers whose usage is tracked; beyond that, the one served longest ago is forgotten."""


class StateServer:
    """Decides which requests for a state or its chunks are served."""

    def __init__(self, core: Core) -> None:
        self._core = core
        self._offered_ms: dict[bytes, int] = {}
        self._buckets: dict[bytes, tuple[int, int]] = {}
        """A leaky bucket for each peer: its level in thousandths of chunks, and the time of that
        level.
        """

    def on_ask(self, peer: bytes, ask: AskState, now_ms: int) -> Step:
        step = Step()
        may_have = ask.after < self._core.executed or ask.epoch is not None
        if may_have and self._try_reserve_offer(peer, now_ms):
            step.serve.append(ServeOffer(self._core.committee.id, peer, ask.after, ask.epoch))
        return step

    def on_fetch(self, peer: bytes, fetch: FetchState, now_ms: int) -> Step:
        step = Step()
        count = len(set(fetch.chunks))
        level, updated_ms = self._buckets.pop(peer, (0, now_ms))
        level = max(0, level - (now_ms - updated_ms) * CHUNKS_PER_SECOND)
        is_served = level + count * 1_000 <= BURST_CHUNKS * 1_000
        if is_served:
            level += count * 1_000
        _put_bounded(self._buckets, peer, (level, now_ms))
        if is_served and fetch.position <= self._core.executed:
            chunks = tuple(sorted(set(fetch.chunks)))
            step.serve.append(ServeChunks(self._core.committee.id, peer, fetch.position, chunks))
        return step

    def _try_reserve_offer(self, peer: bytes, now_ms: int) -> bool:
        offered_ms = self._offered_ms.get(peer)
        if offered_ms is not None and now_ms < offered_ms + OFFER_PAUSE_MS:
            return False
        self._offered_ms.pop(peer, None)
        _put_bounded(self._offered_ms, peer, now_ms)
        return True


def _put_bounded[T](by_peer: dict[bytes, T], peer: bytes, value: T) -> None:
    by_peer[peer] = value
    if len(by_peer) > PEERS_MAX:
        del by_peer[next(iter(by_peer))]


def give_chunks(
    serve: ServeChunks, tree: StateTree | None, held: Mapping[int, bytes]
) -> list[GiveState]:
    """Build the answers to a request for chunks, each with its Merkle path in `tree`. A chunk that
    is not in `held` is answered with empty data."""
    return [
        GiveState(
            committee=serve.committee,
            position=serve.position,
            chunk=index,
            data=held.get(index, b""),
            path=tree.get_path(index) if tree is not None and index in held else (),
        )
        for index in serve.chunks
    ]
