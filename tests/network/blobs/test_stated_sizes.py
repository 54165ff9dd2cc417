"""An output is fetched even if its executor stated a wrong size for it."""

from functools import partial

import pytest
import trio

from node.network.replication.async_blob_store import AsyncBlobStore
from node.network.replication.blob_store import BlobStore
from node.network.replication.blobs import BlobExchange, BlobUnavailable

HOLDER, TAKER = bytes([1]) * 32, bytes([2]) * 32


@pytest.mark.parametrize("stated", [3, 70])
async def test_a_wrong_size_hides_no_blob(tmp_path, nursery, stated):
    nodes = {}
    for key in (HOLDER, TAKER):
        store = AsyncBlobStore(BlobStore(tmp_path / key.hex(), bytes_max=1 << 20))
        send = partial(lambda me, peer, message: nodes[peer].handle(me, message), key)
        nodes[key] = BlobExchange(store, send, lambda: int(1_000 * trio.current_time()))
        nodes[key].recipients.is_party = lambda *_: True
        nursery.start_soon(nodes[key].run)
    digest = await nodes[HOLDER].store.put(b"7 bytes")
    with pytest.raises(BlobUnavailable):
        await nodes[TAKER].fetch(digest, stated, [HOLDER])
    assert await nodes[TAKER].fetch_with_untrusted_size(digest, stated, [HOLDER]) == b"7 bytes"
