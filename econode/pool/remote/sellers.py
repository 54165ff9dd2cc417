"""Follows the sellers that come and go during an Executor's job.

`Market` asks the node which sellers are present, and derives a `Way` to buy tasks: the capability
(kind of task) and the terms. This module caches the answer, and decides how long calls wait for
sellers or a committee that have gone offline.
"""

import time
from collections.abc import Sequence

from econode.errors import Error
from econode.jobs.feeder import is_away
from econode.jobs.scheduler import ABSENT
from econode.pool.remote.downloads import AWAY_SECONDS_MAX
from econode.pool.remote.market import COMMITTEE_AWAY, NO_SELLER, Market, NeedsSecond, Way, is_lone

LOOK_SECONDS = 1.0
"""The least time between two queries for sellers."""
_REST = 4
"""To limit the node's load, the next query is further delayed by this multiple of the time that the
last query took. At most one second of that time counts."""


def is_absence(error: Error) -> bool:
    """Whether the error only means that a seller or the committee is offline for now."""
    kinds = (NO_SELLER, COMMITTEE_AWAY, "unknown-capability", *ABSENT)
    return error.type in kinds or isinstance(error, NeedsSecond)


class Sellers:
    """Caches the current way to buy tasks (capability and terms), or the error that prevents it."""

    def __init__(self, market: Market) -> None:
        self._market = market
        self._due_s = 0.0
        self._shunned = 0
        self._found: Way | Error | None = None
        self._lone_s: float | None = None
        self._absent_s: float | None = None

    @property
    def lone_seconds(self) -> float:
        """The seconds since only one seller is left; 0 unless there is exactly one."""
        return 0.0 if self._lone_s is None else time.monotonic() - self._lone_s

    @property
    def may_return(self) -> bool:
        """Whether the sellers are absent, and calls should still wait for them."""
        timeout_s = min(AWAY_SECONDS_MAX, self._market.task_seconds)
        return self._absent_s is not None and time.monotonic() < self._absent_s + timeout_s

    def forget(self) -> None:
        self._found = None

    async def look(self, shunned: Sequence[str]) -> Way | Error:
        """Return the way to buy, querying the node if the cached one is stale.

        Raises Error while the node is unreachable.
        """
        if len(shunned) > self._shunned:
            self._found = None
            self._shunned = len(shunned)
        began_s = time.monotonic()
        if self._found is None or began_s >= self._due_s:
            try:
                self._found = await self._market.choose(shunned)
            except Error as error:
                if is_away(error):
                    raise
                # On other errors, such as a lack of credits, keep the last way. The credits may
                # only be reserved for open tasks, and the code that opens tasks waits for them.
                if is_absence(error) or not isinstance(self._found, Way):
                    self._found = error
            now_s = time.monotonic()
            self._due_s = now_s + LOOK_SECONDS + _REST * min(1.0, now_s - began_s)
            has_lone_seller = isinstance(self._found, Way) and is_lone(self._found.capability)
            self._lone_s = (self._lone_s or now_s) if has_lone_seller else None
            is_absent = isinstance(self._found, Error) and is_absence(self._found)
            self._absent_s = (self._absent_s or now_s) if is_absent else None
        return self._found
