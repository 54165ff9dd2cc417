"""Stores the small outputs of runs that end close together in one batch.

A run is one execution of a task. Syncing one output to disk alone takes longer than a short run,
and delays the runs behind it.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

import trio

from node.network.replication.async_blob_store import SMALL_BYTES, AsyncBlobStore
from node.network.replication.blob_store import StoreFull

GATHER_SECONDS_MAX = 0.04
"""The longest time that an output waits for other runs' outputs, to be stored with them."""


@dataclass(slots=True)
class _Batch:
    outputs: list[bytes]
    all_runs_ended: trio.Event = field(default_factory=trio.Event)
    write_finished: trio.Event = field(default_factory=trio.Event)


class Outputs:
    """Batches the writes of one seller's outputs to the blob store."""

    def __init__(self, store: AsyncBlobStore) -> None:
        self._store = store
        self._runs_under_way = 0
        self._batch: _Batch | None = None

    @contextmanager
    def expect(self) -> Iterator[None]:
        """Wrap a run in this block, so that other outputs wait a moment for the run's output."""
        self._runs_under_way += 1
        try:
            yield
        finally:
            self._runs_under_way -= 1
            if not self._runs_under_way and self._batch is not None:
                self._batch.all_runs_ended.set()

    async def keep(self, output: bytes) -> None:
        """Store an output durably. Raises StoreFull."""
        if len(output) <= SMALL_BYTES:
            if self._batch is not None:
                self._batch.outputs.append(output)
                await self._batch.write_finished.wait()
            elif self._runs_under_way:
                await self._collect_and_store(_Batch([output]))
        await self._store.put(output)  # normally stored already; if not, this raises the error

    async def _collect_and_store(self, batch: _Batch) -> None:
        self._batch = batch
        try:
            try:
                with trio.move_on_after(GATHER_SECONDS_MAX):
                    await batch.all_runs_ended.wait()
            finally:
                self._batch = None
            with suppress(StoreFull):
                await self._store.put_all(batch.outputs)
        finally:
            batch.write_finished.set()
