"""A holder whose link breaks: the next one is asked at once, the last one is waited for."""

from protocols.network import blobs
from tests.network.blobs.test_transfers import BLOB, DIGEST, A, B, C, Host, World


def start(*holders: Host) -> tuple[World, Host]:
    taker = Host(B)
    world = World(*holders, taker)
    world.do(taker, taker.core.fetch(DIGEST, len(BLOB), [holder.name for holder in holders], 0))
    return world, taker


def test_the_next_holder_is_asked_at_once() -> None:
    gone, good = Host(A, {DIGEST: BLOB}), Host(C, {DIGEST: BLOB})
    world, taker = start(gone, good)
    gone.mute = True
    world.do(taker, taker.core.peer_away(A, 0))
    world.run()
    assert taker.held == {DIGEST: BLOB}
    assert world.now_ms == 0


def test_the_only_holder_is_waited_for() -> None:
    only = Host(A, {DIGEST: BLOB})
    world, taker = start(only)
    world.air.clear()  # what was under way is lost with the link
    world.do(taker, taker.core.peer_away(A, 0))
    world.run()
    assert taker.held == {DIGEST: BLOB}
    assert 0 < world.now_ms <= blobs.CHUNK_TIMEOUT_MS
