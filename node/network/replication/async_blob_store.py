"""An async wrapper of the blob store, which runs slow disk operations in threads."""

from collections.abc import Callable, Sequence
from functools import partial

import trio

from identity.errors import EconodeError
from node.network.replication.blob_store import BlobStore, BlobWriter, finish_all

SMALL_BYTES = 16 * 1024
TOGETHER_MAX = 16
"""The most blobs that share one round of syncs. Each is an open file meanwhile."""


class AsyncBlobStore:
    """The calls of a BlobStore that touch the disk, in trio's threads unless quick. Same errors.

    A cancelled call still ends in its thread: nothing stays half-done.
    """

    def __init__(self, store: BlobStore) -> None:
        self.store = store

    async def put(self, data: bytes, *, pin: bool = False) -> bytes:
        return await self._run_syncing(len(data), partial(self.store.put, data, pin=pin))

    async def put_all(self, blobs: Sequence[bytes]) -> list[bytes]:
        digests: list[bytes] = []
        for first in range(0, len(blobs), TOGETHER_MAX):
            batch = blobs[first : first + TOGETHER_MAX]
            digests += await self._run_syncing(
                max(map(len, batch)), partial(self.store.put_all, batch)
            )
        return digests

    async def get(self, digest: bytes) -> bytes:
        return await _offload_if_large(self.store.size(digest), partial(self.store.get, digest))

    async def read(self, digest: bytes, offset: int, size: int) -> bytes:
        return await _offload_if_large(size, partial(self.store.read, digest, offset, size))

    async def begin(self, digest: bytes, size: int) -> BlobWriter:
        return await _offload_if_large(size, partial(self.store.begin, digest, size))

    async def write(self, writer: BlobWriter, offset: int, data: bytes) -> None:
        await _offload_if_large(writer.size, partial(writer.write, offset, data))

    async def finish(self, writer: BlobWriter, *, pin: bool = False) -> None:
        await self._run_syncing(writer.size, partial(writer.finish, pin=pin))

    async def finish_all(self, writers: Sequence[BlobWriter]) -> dict[BlobWriter, EconodeError]:
        return await self._run_syncing(
            max(writer.size for writer in writers), partial(finish_all, writers)
        )

    async def expire(self, now_s: float, retention_s: float) -> int:
        return await trio.to_thread.run_sync(self.store.expire, now_s, retention_s)

    async def _run_syncing[T](self, size: int, work: Callable[[], T]) -> T:
        """Run `work`, which calls fsync: inline only if the data is small and syncs are fast."""
        if not self.store.sync_time.is_quick():
            return await trio.to_thread.run_sync(work)
        await trio.lowlevel.checkpoint()
        return await _offload_if_large(size, work)


async def _offload_if_large[T](size: int, work: Callable[[], T]) -> T:
    """Run `work` in a thread, unless the data is so small that a thread would cost more."""
    if size <= SMALL_BYTES:
        return work()
    return await trio.to_thread.run_sync(work)
