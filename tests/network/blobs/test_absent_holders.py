"""A fetch does not wait for a holder that is off while a connected one has the blob."""

from functools import partial

import pytest
import trio

from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import BlobStore
from node.network.replication.blobs import BlobExchange

ABSENT, HOLDER, TAKER = (bytes([number]) * 32 for number in (1, 2, 3))


@pytest.mark.parametrize("was_connected", [False, True])
async def test_connected_holders_are_asked_first(tmp_path, nursery, was_connected):
    nodes, addressed = {}, []

    def send(me, peer, message):
        addressed.append(peer)
        if peer in nodes:
            nodes[peer].handle(me, message)

    for key in (HOLDER, TAKER):
        store = AsyncBlobStore(BlobStore(tmp_path / key.hex(), bytes_max=1 << 20))
        nodes[key] = BlobExchange(
            store, partial(send, key), lambda: int(1_000 * trio.current_time())
        )
        nodes[key].recipients.is_party = lambda *_: True
        nursery.start_soon(nodes[key].run)
    for is_up in (True, False) * was_connected:
        nodes[TAKER].note_link(ABSENT, is_up)
    nodes[TAKER].note_link(HOLDER, True)
    digest = await nodes[HOLDER].store.put(b"7 bytes")
    assert await nodes[TAKER].fetch(digest, 7, [ABSENT, HOLDER]) == b"7 bytes"
    assert ABSENT not in addressed
