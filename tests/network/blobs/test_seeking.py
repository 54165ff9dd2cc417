"""A blob whose size only its holder knows."""

import hashlib

import pytest

from protocols.network import blobs
from protocols.network.blob_messages import CHUNK_BYTES, BlobFetchFailed, Complete
from tests.network.blobs.test_transfers import BLOB, DIGEST, A, B, C, Host, World


@pytest.mark.parametrize("size", [0, 1, CHUNK_BYTES, len(BLOB)])
def test_the_holder_says_how_large_it_is(size: int) -> None:
    data = BLOB[:size]
    digest = hashlib.sha256(data).digest()
    holder, taker = Host(A, {digest: data}), Host(B)
    world = World(holder, taker)
    world.do(taker, taker.core.seek(digest, A, 0))
    world.run()
    assert taker.held == {digest: data}
    assert (holder.events, taker.events) == ([], [Complete(digest)])


def test_a_lost_question_is_asked_again() -> None:
    holder, taker = Host(A, {DIGEST: BLOB}), Host(B)
    world = World(holder, taker)
    world.do(taker, taker.core.seek(DIGEST, A, 0))
    world.air.clear()
    world.run()
    assert taker.held == {DIGEST: BLOB}
    assert world.now_ms == blobs.OFFER_TIMEOUT_MS


def test_who_does_not_hold_it_or_is_silent_is_told_apart() -> None:
    empty, mute, taker = Host(A), Host(C, mute=True), Host(B)
    world = World(empty, mute, taker)
    world.do(taker, taker.core.seek(DIGEST, A, 0))
    world.run()
    assert world.now_ms == 0
    world.do(taker, taker.core.seek(DIGEST, C, 0))
    world.run()
    assert world.now_ms == blobs.STRIKES_MAX * blobs.OFFER_TIMEOUT_MS
    assert taker.events == [
        BlobFetchFailed(DIGEST, "it does not hold it"),
        BlobFetchFailed(DIGEST, "it does not answer"),
    ]


def test_a_blob_that_is_coming_is_not_asked_for_twice() -> None:
    holder, other, taker = Host(A, {DIGEST: BLOB}), Host(C, {DIGEST: BLOB}), Host(B)
    world = World(holder, other, taker)
    world.do(taker, taker.core.seek(DIGEST, A, 0))
    assert taker.core.seek(DIGEST, C, 0) == []
    world.do(taker, taker.core.fetch(DIGEST, len(BLOB), [C], 0))
    assert taker.core.seek(DIGEST, A, 0) == []
    world.run()
    assert (taker.held, taker.events) == ({DIGEST: BLOB}, [Complete(DIGEST)])
