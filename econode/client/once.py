"""Lets only one program, on any machine, complete a job: the program holds a lease (an expiring
lock) while it works, then replaces the lease with a permanent "done" marker.

The lease and the marker are stored in the same cell (a named value that the nodes agree on), so no
other program can start the job between the two.
"""

import re
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from econode.client.lease import Lease, keep, keep_blocking
from econode.client.transport import finish
from econode.errors import LeaseLost

DONE = "done under fence "
"""The start of the "done" marker. The fencing token of the program that did the job follows."""


class _AlreadyDone(Exception):
    """Raised to stop waiting for a job's lease when the job is already done."""


class Once(Lease):
    """The lease held by the program that is doing a one-time job."""

    async def begin(self, wait: float | None) -> bool:
        """Acquire the lease (an expiring lock) that lets only this program do a one-time job.
        Returns False if the job is already done."""
        try:
            await self.take(wait)
        except _AlreadyDone:
            return False
        return True

    async def conclude(self) -> None:
        """Mark the job as done. Raises LeaseLost if the lease expired, as the work may be
        incomplete."""
        was_held = self.is_held
        marker = f"{DONE}{self.fence}"
        self._safe_until = 0.0
        # If the lease expires while the marker is being sent, set it anyway unless another program
        # has begun the job.
        if was_held:
            for expected in (self.fence, 0):  # revision 0: the cell no longer exists
                if await self._cell.swap(expected, marker):
                    return
        raise LeaseLost(self.name, "the lease expired before the job was marked as done")

    def _check_holder(self, stored: Any) -> None:
        if stored["left_ms"] is None and re.fullmatch(f"{DONE}[0-9]+", stored["text"] or ""):
            raise _AlreadyDone
        super()._check_holder(stored)


@asynccontextmanager
async def do_once(job: Once, wait: float | None) -> AsyncGenerator[Lease | None, None]:
    """Hold the lease (an expiring lock) on a one-time job during an `async with` block. Yields the
    lease, or None if some program has already completed the job."""
    if await job.begin(wait):
        async with keep(job):
            yield job
    else:
        yield None


@contextmanager
def do_once_blocking(job: Once, wait: float | None) -> Iterator[Lease | None]:
    """Hold the lease (an expiring lock) on a one-time job during a `with` block. Yields the lease,
    or None if some program has already completed the job."""
    if finish(job.begin(wait)):
        with keep_blocking(job):
            yield job
    else:
        yield None
