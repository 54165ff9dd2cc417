"""A small blob travels right behind its offer."""

import hashlib
from functools import partial

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from node.network.replication.async_blob_store import SMALL_BYTES, AsyncBlobStore
from node.network.replication.blob_store import BlobStore
from node.network.replication.blobs import BlobExchange
from protocols.network.blob_messages import BlobChunk, BlobHave, BlobOffer, BlobWant

HOLDER, TAKER = bytes([1]) * 32, bytes([2]) * 32


class Pair:
    """Two nodes. Their messages wait in `air` until the test delivers them."""

    def __init__(self, folder, nursery):
        self.nodes, self.air, self.sent, self.nursery = {}, [], [], nursery
        for key in (HOLDER, TAKER):
            store = AsyncBlobStore(BlobStore(folder / key.hex(), bytes_max=1 << 20))
            self.nodes[key] = BlobExchange(store, partial(self._send, key), lambda: 0)
            nursery.start_soon(self.nodes[key].run)

    def _send(self, sender, peer, message):
        self.air.append((sender, peer, message))
        self.sent.append(type(message))

    async def push(self, data, *, one_by_one=False):
        """Returns the holders."""
        digest, found = await self.nodes[HOLDER].store.put(data), []

        async def push():
            found.append(await self.nodes[HOLDER].push(digest, len(data), [TAKER], 1))

        self.nursery.start_soon(push)
        with trio.fail_after(30):
            while self.air or not found:
                await wait_all_tasks_blocked(0.001)
                for _ in self.air[:1] if one_by_one else self.air[:]:
                    sender, peer, message = self.air.pop(0)
                    self.nodes[peer].handle(sender, message)
        return found[0]


@pytest.mark.parametrize(
    ("size", "sent"),
    [
        (0, [BlobOffer, BlobHave]),
        (SMALL_BYTES, [BlobOffer, BlobChunk, BlobHave]),
        (SMALL_BYTES + 1, [BlobOffer, BlobWant, BlobChunk, BlobHave]),
    ],
)
async def test_only_a_large_blob_is_asked_for(tmp_path, nursery, size, sent):
    pair, data = Pair(tmp_path, nursery), bytes(size)
    assert await pair.push(data) == {TAKER}
    assert pair.sent == sent
    assert BlobStore(tmp_path / TAKER.hex(), bytes_max=1 << 20).get(digest_of(data)) == data


async def test_a_receiver_that_has_asked_already_gets_it_twice_and_stores_it_once(
    tmp_path, nursery, caplog
):
    """As earlier releases always do."""
    pair = Pair(tmp_path, nursery)
    assert await pair.push(b"small", one_by_one=True) == {TAKER}
    assert [pair.sent.count(kind) for kind in (BlobWant, BlobChunk, BlobHave)] == [1, 2, 1]
    assert pair.nodes[TAKER].store.store.bytes_used == len(b"small")
    assert not caplog.records


async def test_a_holder_counts_although_another_peer_never_answers(
    tmp_path, nursery, autojump_clock
):
    pair, absent = Pair(tmp_path, nursery), bytes([3]) * 32
    holder, digest = pair.nodes[HOLDER], digest_of(b"small")
    holder.store.store.put(b"small")

    async def confirm():
        await trio.sleep(1)
        holder.handle(TAKER, BlobHave(digest=digest))

    nursery.start_soon(confirm)
    assert await holder.push(digest, 5, [TAKER, absent], 2, seconds=60) == {TAKER}


async def test_wrong_bytes_behind_an_offer_are_not_stored(tmp_path, nursery):
    pair, digest = Pair(tmp_path, nursery), digest_of(b"truth")
    pair.nodes[TAKER].handle(HOLDER, BlobOffer(digest=digest, size=5))
    pair.nodes[TAKER].handle(HOLDER, BlobChunk(digest=digest, offset=0, data=b"a lie"))
    with trio.fail_after(30):
        while not pair.sent:
            await wait_all_tasks_blocked(0.001)
    assert BlobHave not in pair.sent
    assert not pair.nodes[TAKER].store.store.has(digest)


def digest_of(data):
    return hashlib.sha256(data).digest()
