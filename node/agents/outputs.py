"""Small outputs of runs that end one after the other are stored together.

Storing one alone takes longer than a short run, and holds up the runs behind it.
"""

from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass, field

import trio

from node.replication.async_blob_store import SMALL_BYTES, AsyncBlobStore
from node.replication.blob_store import StoreFull

GATHER_SECONDS_MAX = 0.04
"""How long an output waits for those of other runs."""


@dataclass(slots=True)
class _Group:
    outputs: list[bytes]
    is_whole: trio.Event = field(default_factory=trio.Event)
    has_ended: trio.Event = field(default_factory=trio.Event)


class Outputs:
    """Of one agent."""

    def __init__(self, store: AsyncBlobStore) -> None:
        self._store = store
        self._expected = 0
        self._group: _Group | None = None

    @contextmanager
    def expect(self) -> Iterator[None]:
        """Around a run whose output may be kept right after it."""
        self._expected += 1
        try:
            yield
        finally:
            self._expected -= 1
            if not self._expected and self._group is not None:
                self._group.is_whole.set()

    async def keep(self, output: bytes) -> None:
        """Durable when it returns. Raises StoreFull."""
        if len(output) <= SMALL_BYTES:
            if self._group is not None:
                self._group.outputs.append(output)
                await self._group.has_ended.wait()
            elif self._expected:
                await self._gather(_Group([output]))
        await self._store.put(output)  # as a rule it is there; else this says why not

    async def _gather(self, group: _Group) -> None:
        self._group = group
        try:
            try:
                with trio.move_on_after(GATHER_SECONDS_MAX):
                    await group.is_whole.wait()
            finally:
                self._group = None
            with suppress(StoreFull):
                await self._store.put_all(group.outputs)
        finally:
            group.has_ended.set()
