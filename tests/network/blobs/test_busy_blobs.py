"""A peer that fills the queue of blob messages does not make the node's own transfers hang."""

from functools import partial

import pytest
import trio
import trio.testing

from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import BlobStore
from node.network.replication.blobs import WORK_WAITING_MAX, BlobExchange
from protocols.network.blob_messages import BlobChunk

FLOODER, PARTNER, BUSY = (bytes([number]) * 32 for number in (1, 2, 3))


@pytest.mark.parametrize("transfer", ["fetch", "push"])
async def test_an_own_transfer_survives_a_full_queue(tmp_path, nursery, transfer):
    nodes = {}

    def send(me, peer, message):
        if peer in nodes:
            nodes[peer].handle(me, message)

    for key in (PARTNER, BUSY):
        store = AsyncBlobStore(BlobStore(tmp_path / key.hex(), bytes_max=1 << 20))
        nodes[key] = BlobExchange(
            store, partial(send, key), lambda: int(1_000 * trio.current_time())
        )
        nodes[key].recipients.is_party = lambda *_: True
    holder, taker = (PARTNER, BUSY) if transfer == "fetch" else (BUSY, PARTNER)
    digest = await nodes[holder].store.put(b"7 bytes")
    for _ in range(WORK_WAITING_MAX + 1):
        nodes[BUSY].handle(FLOODER, BlobChunk(digest=bytes(32), offset=0, data=b"unasked"))

    with trio.fail_after(60):
        async with trio.open_nursery() as own:
            if transfer == "fetch":
                own.start_soon(nodes[BUSY].fetch, digest, 7, [PARTNER])
            else:
                own.start_soon(nodes[BUSY].push, digest, 7, [PARTNER], 1)
            await trio.testing.wait_all_tasks_blocked()
            for node in nodes.values():
                nursery.start_soon(node.run)
    assert await nodes[taker].store.get(digest) == b"7 bytes"
