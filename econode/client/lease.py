"""Leases: distributed locks that have one holder at a time and expire unless they are renewed.

A lease is stored in a cell (a shared, named value) with an expiry time. The cell's revision number
is the holder's fencing token, which is higher than that of every earlier holder. A protected
resource can thus reject writes from a former holder.
"""

import os
import socket
import threading
import time
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager, contextmanager, suppress
from typing import Any

from econode.client.cell import SHOWN_CHARS_MAX, CellHandle, Patience
from econode.client.transport import finish
from econode.errors import Error, LeaseLost, NoAnswer, NotRunning, Refused

LEASE_S = 30.0
"""Default length of a lease, in seconds."""
LEASE_S_MIN = 0.1
LATE_MAX = 5
"""How many times in a row a lease may be granted too late to use, before `take` gives up."""
RENEWALS = 3
"""How many times a lease is renewed within its length."""
SAFE_PART = 0.8
"""The holder relies on only this fraction of a lease's length, as a margin of safety. The time
counts from just before the request that acquired or renewed the lease."""
RELEASE_S_MAX = 5.0


class Lease:
    """A held lock, as yielded by `lock`, `elect` and `once`. It is renewed in the background.

    Args:
        cell: The cell that stores the lease.
        seconds: The length of the lease in seconds, at least 0.1.
        value: The text stored in the cell. Default: the host name and the process id.

    Attributes:
        name: The name of the lock, election or job.
        fence: The fencing token, which is higher than that of every earlier holder. Pass it to the
            protected resource, which should reject tokens lower than the highest it has seen.
    """

    def __init__(self, cell: CellHandle, seconds: float, value: str | None = None) -> None:
        if not LEASE_S_MIN <= seconds < float("inf"):
            detail = f"expected a lease of at least {LEASE_S_MIN} s, got {seconds} s"
            remedy = f"pass a finite number of seconds, {LEASE_S_MIN} or more"
            raise Error("invalid-request", detail, f"lease {cell.name}", remedy)
        self.name = cell.name
        self.fence = 0
        self._cell = cell
        self._seconds = seconds
        self._value = f"{socket.gethostname()} {os.getpid()}" if value is None else value
        self._safe_until = 0.0

    @property
    def is_held(self) -> bool:
        """Whether the lease is still safe to rely on. Turns False before another program can get
        it."""
        return self.left_s > 0

    @property
    def left_s(self) -> float:
        """The seconds for which the lease is safe to rely on without another renewal."""
        return max(0.0, self._safe_until - time.monotonic())

    @property
    def pause_s(self) -> float:
        """The seconds until the lease's next renewal is due."""
        left_at_renewal_s = self._seconds * (SAFE_PART - 1 / RENEWALS)
        return max(0.0, self.left_s - left_at_renewal_s)

    async def take(self, wait: float | None) -> None:
        """Wait until the lease is free, then acquire it.

        Raises Refused after `wait` seconds, and LeaseLost if the committee is too slow for a lease
        this short.
        """
        timeout = Patience(wait)
        async with self._cell.queue(timeout):
            await self._contend(timeout)

    async def _contend(self, timeout: Patience) -> None:
        for _ in range(LATE_MAX):
            while not (safe_until := await self._write_claim()):
                self.fence = 0
                await self._wait_until_free(timeout)
            # After a slow response, the lease may have expired, or leave too little time to renew
            # it. So rely on it only if enough time is left, and otherwise write it again.
            if safe_until - time.monotonic() > self._seconds * SAFE_PART / 2:
                self._safe_until = safe_until
                return
        raise LeaseLost(
            self.name,
            f"the committee is too slow for a lease of {self._seconds:g} s: the lock would expire"
            " before it could be used",
        )

    async def renew(self) -> None:
        """Extend the lease. Raises LeaseLost if it has expired or another program holds it."""
        try:
            safe_until = await self._write_claim()
        except Refused as refused:
            self._safe_until = 0.0
            raise LeaseLost(self.name, refused.detail) from None
        if self.is_held:
            self._safe_until = safe_until
        if not safe_until:
            raise LeaseLost(
                self.name,
                "the lease (an expiring lock) expired, or the shared value that stores it was"
                " overwritten",
            )

    async def conclude(self) -> None:
        """Do any final work before the lease is released. Subclasses override this hook, which runs
        only if the `with` block that held the lease raised no exception."""

    async def release(self) -> None:
        """Release the lease, so that other programs need not wait for it to expire."""
        self._safe_until = 0.0
        with suppress(Error):
            await self._cell.delete(self.fence)

    async def _write_claim(self) -> float:
        """Write this program's claim to the shared value that stores the lease. Returns the
        monotonic time until which the lease is safe, or 0 if another program wrote first."""
        started_at = time.monotonic()
        revision = await self._cell.swap(self.fence, self._value, self._seconds)
        if not revision:
            return 0.0
        self.fence = revision
        return started_at + self._seconds * SAFE_PART

    async def _wait_until_free(self, timeout: Patience) -> None:
        stored = await self._cell.read()
        while stored["revision"]:
            self._check_holder(stored)
            if not timeout.left_s:
                detail = (
                    f"the lease is held by {(stored['text'] or '')[:SHOWN_CHARS_MAX]!r}, so this"
                    " program cannot take the lock"
                )
                raise Refused(409, "wrong-revision", detail, f"lease {self.name}", "wait longer")
            stored = await self._cell.watch(stored["revision"], timeout)

    def _check_holder(self, stored: Any) -> None:
        """Raise Error if the lock's name is taken by a stored value that never expires, since
        waiting for the lock would never end."""
        if stored["left_ms"] is None:
            raise self._cell.explain_other_use(stored, "lease")


@asynccontextmanager
async def hold(lease: Lease, wait: float | None) -> AsyncGenerator[Lease, None]:
    """Acquire a lease, renew it during an `async with` block, and release it afterwards."""
    await lease.take(wait)
    async with keep(lease):
        yield lease


@contextmanager
def hold_blocking(lease: Lease, wait: float | None) -> Iterator[Lease]:
    """Acquire a lease, renew it during a `with` block, and release it afterwards."""
    finish(lease.take(wait))
    with keep_blocking(lease):
        yield lease


@asynccontextmanager
async def keep(lease: Lease) -> AsyncGenerator[None, None]:
    """Renew a held lease during an `async with` block, and release it afterwards.

    If renewal fails, the block is cancelled with LeaseLost before another program can get the
    lease.
    """
    import anyio

    try:
        async with anyio.create_task_group() as group:
            group.start_soon(_renew_periodically, lease)
            yield
            group.cancel_scope.cancel()
        await lease.conclude()
    except BaseExceptionGroup as errors:
        if len(errors.exceptions) > 1:
            raise
        raise errors.exceptions[0] from None  # unwrap the exception that the block raised
    finally:
        if lease.is_held:
            with anyio.move_on_after(RELEASE_S_MAX, shield=True):
                await lease.release()


async def _renew_periodically(lease: Lease) -> None:
    import anyio

    while True:
        await anyio.sleep(lease.pause_s)
        with anyio.move_on_after(lease.left_s), suppress(NotRunning, NoAnswer):
            await lease.renew()
        if not lease.is_held:
            raise LeaseLost(
                lease.name,
                "the lease could not be renewed in time, so this program no longer holds the lock",
            )


@contextmanager
def keep_blocking(lease: Lease) -> Iterator[None]:
    """Renew a held lease in a thread during a `with` block, and release it afterwards.

    The block cannot be interrupted, so it must check `is_held` itself.
    """
    ended = threading.Event()

    def renew() -> None:
        while not ended.wait(lease.pause_s) and lease.is_held:
            try:
                with suppress(Error):  # retried as long as the lease is held
                    finish(lease.renew())
            except RuntimeError:
                if not ended.is_set():  # after the block, the connection may close during a renewal
                    raise

    threading.Thread(target=renew, daemon=True).start()
    holder_pid = os.getpid()  # only this process releases the lease, not a child that it forks
    try:
        yield
        if os.getpid() == holder_pid:
            finish(lease.conclude())
    finally:
        ended.set()
        if lease.is_held and os.getpid() == holder_pid:
            finish(lease.release())
