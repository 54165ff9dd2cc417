"""A job that is finished once: a lease that its holder turns into a lasting mark.

Both are one cell, so that there is no moment between them at which another could begin.
"""

import re
from collections.abc import AsyncGenerator, Iterator
from contextlib import asynccontextmanager, contextmanager
from typing import Any

from econode.errors import LeaseLost
from econode.lease import Lease, keep, keep_blocking
from econode.transport import finish

DONE = "done under fence "


class _DoneBefore(Exception):
    """Ends the wait for a job's lease."""


class Once(Lease):
    """The lease of who does the job."""

    async def begin(self, wait: float | None) -> bool:
        """Take it, unless the job is done."""
        try:
            await self.take(wait)
        except _DoneBefore:
            return False
        return True

    async def conclude(self) -> None:
        """Mark the job as done. Raises LeaseLost: a block that has lost it may have left early."""
        was_held, mark = self.is_held, f"{DONE}{self.fence}"
        self._until = 0.0
        # The lease may end while the mark is on its way; then it is set if nobody has begun anew.
        for expected in (self.fence, 0) if was_held else ():
            if await self._cell.swap(expected, mark):
                return
        raise LeaseLost(self.name, "it ended before the job was marked as done")

    def _check_holder(self, found: Any) -> None:
        if found["left_ms"] is None and re.fullmatch(f"{DONE}[0-9]+", found["text"] or ""):
            raise _DoneBefore
        super()._check_holder(found)


@asynccontextmanager
async def do_once(job: Once, wait: float | None) -> AsyncGenerator[Lease | None, None]:
    if await job.begin(wait):
        async with keep(job):
            yield job
    else:
        yield None


@contextmanager
def do_once_blocking(job: Once, wait: float | None) -> Iterator[Lease | None]:
    if finish(job.begin(wait)):
        with keep_blocking(job):
            yield job
    else:
        yield None
