"""A lease: one holder at a time, among all programs that ask for the same name.

It is a cell that ends unless it is written again. `fence` is its revision, higher than that of all
holders before: whatever the holder works on can refuse a lower one than it has seen.
"""

import os
import socket
import threading
import time
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any

from econode.cell import SHOWN_CHARS_MAX, Cell, Patience
from econode.errors import Error, LeaseLost, NoAnswer, NotRunning, Refused
from econode.transport import finish

LEASE_S = 30.0
LEASE_S_MIN = 0.1
LATE_MAX = 5
"""So often in a row a lease may be granted too late to be used."""
RENEWALS = 3
"""How often a lease is written in the time that it lasts."""
SAFE_PART = 0.8
"""Of that time, counted from before the request, the holder may take itself for one."""
RELEASE_S_MAX = 5.0


class Lease:
    """`name` is held since the block began; `fence` grows with each holder."""

    def __init__(self, cell: Cell, seconds: float, value: str | None = None) -> None:
        if not LEASE_S_MIN <= seconds < float("inf"):
            detail, remedy = f"it cannot last {seconds} s", f"give {LEASE_S_MIN} seconds or more"
            raise Error("invalid-request", detail, f"lease {cell.name}", remedy)
        self.name, self.fence = cell.name, 0
        self._cell, self._seconds = cell, seconds
        self._value = f"{socket.gethostname()} {os.getpid()}" if value is None else value
        self._until = 0.0

    @property
    def is_held(self) -> bool:
        """False before anybody else can hold it, and from then on."""
        return self.left_s > 0

    @property
    def left_s(self) -> float:
        return max(0.0, self._until - time.monotonic())

    @property
    def pause_s(self) -> float:
        """Until it has to be written again."""
        return max(0.0, self.left_s - self._seconds * (SAFE_PART - 1 / RENEWALS))

    async def take(self, wait: float | None) -> None:
        """Wait until nobody holds it. Raises Refused after `wait` seconds, and LeaseLost where
        the committee is too slow for so short a lease."""
        patience = Patience(wait)
        async with self._cell.queue(patience):
            await self._contend(patience)

    async def _contend(self, patience: Patience) -> None:
        for _ in range(LATE_MAX):
            while not (until := await self._write()):
                self.fence = 0
                await self._wait_until_free(patience)
            # An answer that took long, as when the committee changes its leader, leaves no time to
            # renew the lease, or is of one that is over. The next write finds out which.
            if until - time.monotonic() > self._seconds * SAFE_PART / 2:
                self._until = until
                return
        raise LeaseLost(self.name, f"the committee is too slow for a lease of {self._seconds:g} s")

    async def renew(self) -> None:
        """Raises LeaseLost once it is somebody else's, or over."""
        try:
            until = await self._write()
        except Refused as refused:
            self._until = 0.0
            raise LeaseLost(self.name, refused.detail) from None
        if self.is_held:
            self._until = until
        if not until:
            raise LeaseLost(self.name, "it is over, or somebody has written its cell")

    async def conclude(self) -> None:
        """Called after a block that ended without an error, before `release`."""

    async def release(self) -> None:
        """Let others have it now; without this they wait until it ends."""
        self._until = 0.0
        with suppress(Error):
            await self._cell.delete(self.fence)

    async def _write(self) -> float:
        """Until when it can be relied on; 0 if the cell has another revision than `fence`."""
        begun = time.monotonic()
        revision = await self._cell.swap(self.fence, self._value, self._seconds)
        if not revision:
            return 0.0
        self.fence = revision
        return begun + self._seconds * SAFE_PART

    async def _wait_until_free(self, patience: Patience) -> None:
        found = await self._cell.read()
        while found["revision"]:
            self._check_holder(found)
            if not patience.left_s:
                detail = f"it is held by {(found['text'] or '')[:SHOWN_CHARS_MAX]!r}"
                raise Refused(409, "wrong-revision", detail, f"lease {self.name}", "wait longer")
            found = await self._cell.watch(found["revision"], patience)

    def _check_holder(self, found: Any) -> None:
        """Raises where it is of no use to wait for what the cell holds."""
        if found["left_ms"] is None:
            raise self._cell.explain_other_use(found, "lease")


@asynccontextmanager
async def hold(lease: Lease, wait: float | None) -> AsyncGenerator[Lease, None]:
    """Take a lease, and `keep` it."""
    await lease.take(wait)
    async with keep(lease):
        yield lease


@contextmanager
def hold_blocking(lease: Lease, wait: float | None) -> Iterator[Lease]:
    finish(lease.take(wait))
    with keep_blocking(lease):
        yield lease


@asynccontextmanager
async def keep(lease: Lease) -> AsyncGenerator[None, None]:
    """The block runs while the lease is held; it is cancelled, with LeaseLost, before another can
    hold it."""
    import anyio

    try:
        async with anyio.create_task_group() as group:
            group.start_soon(_renew, lease)
            yield
            group.cancel_scope.cancel()
        await lease.conclude()
    except BaseExceptionGroup as errors:
        if len(errors.exceptions) > 1:
            raise
        raise errors.exceptions[0] from None  # the block's own, as without a lease
    finally:
        if lease.is_held:
            with anyio.move_on_after(RELEASE_S_MAX, shield=True):
                await lease.release()


async def _renew(lease: Lease) -> None:
    import anyio

    while True:
        await anyio.sleep(lease.pause_s)
        with anyio.move_on_after(lease.left_s), suppress(NotRunning, NoAnswer):
            await lease.renew()
        if not lease.is_held:
            raise LeaseLost(lease.name, "it could not be renewed in time")


@contextmanager
def keep_blocking(lease: Lease) -> Iterator[None]:
    """The same without an event loop. Nothing can interrupt the block: it looks at `is_held`."""
    ended = threading.Event()

    def renew() -> None:
        while not ended.wait(lease.pause_s) and lease.is_held:
            try:
                with suppress(Error):  # while it is held it is tried again
                    finish(lease.renew())
            except RuntimeError:
                if not ended.is_set():  # else the connection was closed under a last request
                    raise

    threading.Thread(target=renew, daemon=True).start()
    holder = os.getpid()  # a forked process that leaves the block leaves the lease to its parent
    try:
        yield
        if os.getpid() == holder:
            finish(lease.conclude())
    finally:
        ended.set()
        if lease.is_held and os.getpid() == holder:
            finish(lease.release())
